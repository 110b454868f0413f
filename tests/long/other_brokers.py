"""A fleet on all brokers of docs/reference/brokers.rst, with their real waiting times. Run it with `tox -e brokers`."""

import itertools
import socket
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from tars_settings import Fleet
from tars_settings.connection.address import BrokerAddress
from tars_settings.live.live import Live
from tests.long import broker_checks
from tests.long.broker_checks import (
    RECOVERY_TIMEOUT_S,
    Computers,
    LargeFleetChecks,
    PushChecks,
    SttSettings,
    WildcardChecks,
)
from tests.support.brokers import Mosquitto
from tests.support.large_reads import check_large_reads, invent_workers, is_broker_late
from tests.support.other_brokers import Amqtt, Nats, RabbitMq, read_example
from tests.support.port_ranges import free_port
from tests.support.servers import refuse_mqtt_5
from tests.support.shared_broker import wait_for_replication
from tests.support.waiting import wait_until

pytestmark = pytest.mark.timeout(600)
computers = broker_checks.computers
owner = broker_checks.owner


@pytest.fixture
def new_fleet(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Callable[[str], Computers]]:
    """Create a fleet on the broker with this URL."""
    for name in ("BROKER", "FLEET_KEY", "INSTANCE", "STATE_DIR"):
        monkeypatch.setenv(f"TARS_SETTINGS_{name}", "")  # so that the variable is restored after the test
    with ExitStack() as stack:
        yield lambda url: Computers(url, tmp_path, stack)


def has_value(value: float, *workers: Live[SttSettings]) -> Callable[[], bool]:
    return lambda: {worker.current.vad_threshold for worker in workers} == {value}


# One broker


class Broker(NamedTuple):
    url: str
    forget_everything: Callable[[], None]


@contextmanager
def mosquitto() -> Iterator[Broker]:
    with Mosquitto(options=["max_queued_messages 100000"], tells_uptime=True) as broker:
        yield Broker(broker.url, lambda: broker.restart(empty=True))


@contextmanager
def old_mosquitto() -> Iterator[Broker]:
    with (
        Mosquitto(options=["max_queued_messages 100000"], tells_uptime=True) as broker,
        refuse_mqtt_5(broker.port) as port,
    ):
        yield Broker(f"mqtt://127.0.0.1:{port}", lambda: broker.restart(empty=True))


BROKERS = {
    "mosquitto": mosquitto,
    "mosquitto-mqtt-3": old_mosquitto,
    "nats": Nats,
    "rabbitmq": RabbitMq,
    "amqtt": Amqtt,
}


@pytest.fixture(scope="module", params=BROKERS)
def broker(request: pytest.FixtureRequest) -> Iterator[Broker]:
    make: Callable[[], AbstractContextManager[Broker]] = BROKERS[request.param]
    with make() as running:
        yield running


@pytest.fixture(scope="module")
def url(broker: Broker) -> str:
    return broker.url


@pytest.fixture(scope="module")
def prefix() -> str:
    return "test"


class TestPushes(PushChecks):
    pass


@pytest.mark.parametrize("broker", BROKERS.keys() - {"rabbitmq"}, indirect=True)
class TestWildcards(WildcardChecks):
    pass


@pytest.mark.parametrize("broker", ["mosquitto", "mosquitto-mqtt-3", "nats"], indirect=True)
class TestLargeFleet(LargeFleetChecks):
    pass


def test_a_broker_that_lost_everything_gets_it_back_from_a_worker(broker: Broker, computers: Computers) -> None:
    computers.start_worker("kitchen")
    computers.push(0.6)
    broker.forget_everything()
    wait_until(has_value(0.6, computers.start_worker("cellar")))


# Not amqtt. It sends each new client the retained messages of other clients' filters, which can look like late ones.
@pytest.mark.parametrize("broker", ["mosquitto", "mosquitto-mqtt-3", "nats"], indirect=True)
def test_an_ordered_broker_is_not_taken_to_be_late(computers: Computers) -> None:
    computers.start_worker("kitchen")
    with computers.operate() as fleet:
        assert fleet.push("stt-worker", {"vad_threshold": 0.6}, force=True).is_ok
        fleet.refresh()
        assert not is_broker_late(fleet)


@pytest.mark.parametrize("broker", ["mosquitto", "mosquitto-mqtt-3", "nats"], indirect=True)
def test_a_lost_trust_document_does_not_make_a_small_read_look_late(computers: Computers) -> None:
    with computers.operate() as fleet:
        config = fleet.config
    check_large_reads(config, 6)


@pytest.mark.parametrize("broker", ["rabbitmq"], indirect=True)
def test_on_rabbitmq_an_operator_sees_a_worker_when_it_reports(computers: Computers) -> None:
    computers.start_worker("kitchen")
    with computers.operate() as fleet:
        assert fleet.services() == fleet.workers() == []
        fleet.push("stt-worker", {"vad_threshold": 7}, force=True)
        wait_until(fleet.workers)
        assert [refusal.key for refusal in fleet.workers()[0].status.refused] == ["vad_threshold"]


@pytest.mark.parametrize(
    ("broker", "number"),
    [("mosquitto", 5000), ("mosquitto-mqtt-3", 1500), ("nats", 5000)],
    indirect=["broker"],
)
def test_an_operator_sees_thousands_of_workers_even_if_the_trust_document_is_lost(
    computers: Computers, number: int
) -> None:
    with computers.operate() as fleet:
        config = fleet.config
    check_large_reads(config, number)


@pytest.mark.parametrize("broker", ["amqtt"], indirect=True)
def test_an_operator_sees_1500_workers_on_amqtt(computers: Computers) -> None:
    """There is only one read, because amqtt can drop a client that connects right after another has left."""
    with computers.operate() as fleet:
        config = fleet.config
    invent_workers(config, 1500)
    with Fleet(config) as fleet:
        assert (len(fleet.workers()), fleet.problems) == (1500, ())


# Several brokers


def test_each_of_two_bridged_sites_works_alone(new_fleet: Callable[[str], Computers]) -> None:
    with Mosquitto() as office:
        bridge = read_example("bridge.conf").replace("office.example:1883", f"127.0.0.1:{office.port}")
        with Mosquitto(options=[bridge]) as factory:
            computers = new_fleet(office.url)
            wait_until(factory.retained)
            workers = [computers.start_worker("desk", office.url), computers.start_worker("robot", factory.url)]
            for value, broker in (0.6, office), (0.7, factory):
                computers.push(value, broker.url)
                wait_until(has_value(value, *workers))
            office.kill()
            computers.push(0.8, factory.url)
            wait_until(has_value(0.8, workers[1]))
            office.restart(empty=True)
            wait_until(has_value(0.8, *workers), RECOVERY_TIMEOUT_S)
            assert computers.start_worker("new-desk", office.url).current.vad_threshold == 0.8


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch) -> Iterator[list[Nats]]:
    """Three servers with one name, `brokers.example`. Each look-up returns another one first, as DNS does."""
    port, resolve, turns = free_port(), socket.getaddrinfo, itertools.count()
    with ExitStack() as stack:
        nodes = [Nats(f"127.0.0.{number}", port) for number in (1, 2, 3)]
        for node in nodes:
            node.nodes = nodes
            stack.push(node)
            node.launch()
        for node in nodes:
            node.wait_until_ready()

        def resolve_all(host: str, *options: Any) -> list[Any]:
            hosts = [node.host for node in nodes] * 2 if host == "brokers.example" else [host]
            start = next(turns) % 3 if len(hosts) > 1 else 0
            return [address for host in hosts[start : start + 3] for address in resolve(host, *options)]

        monkeypatch.setattr(socket, "getaddrinfo", resolve_all)
        yield nodes


def test_a_fleet_grows_onto_a_cluster_with_one_dns_name(
    cluster: list[Nats], new_fleet: Callable[[str], Computers]
) -> None:
    with Mosquitto() as broker:
        computers = new_fleet(broker.url)
        computers.push(0.6)
        with computers.operate() as fleet:
            backup, prefix = fleet.export(), fleet.config.prefix
    nodes = BrokerAddress.parse("mqtt://" + ",".join(f"{node.host}:{node.port}" for node in cluster))

    url = f"mqtt://brokers.example:{cluster[0].port}"
    # The first computer would restore the push from its cache, even without the backup.
    with computers.operate(url, name="new-laptop", backup=backup) as fleet:
        assert [push.epoch for push in fleet.history("stt-worker")] == [1]
    wait_for_replication(nodes, prefix)
    workers = [computers.start_worker(name) for name in ("kitchen", "hall", "attic")]
    assert has_value(0.6, *workers)()
