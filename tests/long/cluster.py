"""The Aedes cluster of docs/run/cluster.rst, with 20 worker processes. Run it with `tox -e brokers`.

It prints the times that the page states.
"""

import itertools
import json
import os
import re
import socket
import subprocess
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path
from secrets import token_hex
from unittest.mock import patch

import pytest

from tars_settings import Fleet
from tars_settings.config import resolve_config
from tars_settings.connection.address import BrokerAddress
from tars_settings.connection.mqtt import Connection
from tars_settings.connection.retained import read_retained, write_retained
from tars_settings.errors import BrokerError, LoginRefusedError
from tars_settings.fleet.admin.create import create_fleet
from tars_settings.fleet.credentials.credentials import MESSAGES_FILE
from tars_settings.protocol.events import Publish, Received, Subscribed
from tars_settings.protocol.names import Topics
from tars_settings.storage.replica import Replica
from tests.support.aedes import GUEST_PASSWORD, PASSWORD, Redis, SpreadTrial, aedes_cluster, install_aedes, start_nodes
from tests.support.clusters import Cluster, replace_all
from tests.support.command_line import Person
from tests.support.failover_trial import IDLE_SERVICE, SERVICE, UNAVAILABLE
from tests.support.large_reads import check_large_reads, is_broker_late
from tests.support.servers import forward_to_broker, serve
from tests.support.waiting import wait_until

WORKERS = 20
WILL_TIMEOUT_S = 60.0
GUEST = {f"worker:{PASSWORD}": f"guest:{GUEST_PASSWORD}"}

pytestmark = pytest.mark.timeout(600)


@pytest.fixture(scope="module")
def installation(tmp_path_factory: pytest.TempPathFactory) -> Path:
    directory = tmp_path_factory.mktemp("aedes")
    install_aedes(directory)
    return directory


@pytest.fixture
def redis() -> Iterator[Redis]:
    with Redis() as server:
        yield server


@pytest.fixture
def cluster(installation: Path, redis: Redis, tmp_path: Path) -> Iterator[Cluster]:
    with aedes_cluster(installation, redis, tmp_path) as running:
        yield running


@pytest.fixture
def trial(cluster: Cluster, tmp_path: Path) -> Iterator[SpreadTrial]:
    with SpreadTrial(cluster, tmp_path, workers=WORKERS) as running:
        running.wait_until_settled()
        running.use_new_hosts()
        yield running


def connect(url: str, will: Publish | None = None) -> Connection:
    with ExitStack() as stack:
        connection = stack.enter_context(closing(Connection(BrokerAddress.parse(url), token_hex(8), will)))
        connection.open(30)
        stack.pop_all()
    return connection


def publish_filler(url: str, *, topics: int) -> None:
    """Publish 2,000 messages that no client wants, on this many topics."""
    with closing(connect(url)) as connection:
        for number in range(2000):
            connection.publish(f"system/config/other/filler/{number % topics}", b"x" * 100)
            connection.poll(0)
        write_retained(connection, "system/config/other/filler/last", b"x")


def count_clients(cluster: Cluster) -> list[int]:
    return [node.count_clients() for node in cluster.nodes]


def read_status(trial: SpreadTrial) -> dict[str, str]:
    """Return the state of each worker, according to a host without local state."""
    result = trial.operator(f"ci-{token_hex(4)}").run("status", "--json")
    workers = json.loads(result.stdout or "{}").get("workers", [])
    return {worker["worker"]: worker["state"] for worker in workers}


def offline_workers(trial: SpreadTrial) -> list[str]:
    return [name for name, state in read_status(trial).items() if state == "offline"]


def idle_marks(trial: SpreadTrial) -> list[str]:
    """Return what a host without local state reads for the service that has no workers."""
    result = trial.operator(f"ci-{token_hex(4)}").run("list", IDLE_SERVICE, "--json")
    return [setting["key"] for setting in json.loads(result.stdout)] if result.exit_code == 0 else []


def test_rotated_lists_spread_the_workers_over_the_nodes(trial: SpreadTrial) -> None:
    wait_until(lambda: sum(count_clients(trial.cluster)) == WORKERS)
    print("connections:", count_clients(trial.cluster))
    assert 0 not in count_clients(trial.cluster)  # A busy node loses some of its share to the next one.


@pytest.mark.parametrize(("fault", "remedy"), [("kill", "start"), ("pause", "resume")])
def test_answers_are_true_while_a_node_fails(trial: SpreadTrial, redis: Redis, fault: str, remedy: str) -> None:
    node = trial.cluster.nodes[0]
    assert node.count_clients()
    seconds = trial.measure_failover(getattr(node, fault))
    assert seconds is not None
    print(f"{fault}: all workers hold a push after {seconds:.1f} s")
    trial.use_new_hosts()
    trial.wait_until_settled()

    # The other nodes publish the wills of the workers that have moved, and these must correct their status.
    wait_until(lambda: redis.count_wills() <= WORKERS, WILL_TIMEOUT_S)
    trial.wait_until_settled()
    trial.use_new_hosts(2)

    getattr(node, remedy)()
    trial.wait_until_redundant()
    trial.wait_until_settled()
    with_first_node = trial.operator("returned", node.url)
    assert len(with_first_node.read("push", SERVICE, "mark_149=1")["applied"]) == WORKERS
    assert all("mark_149" in marks for marks in trial.held_marks().values())
    trial.assert_nothing_is_lost()
    print("exit codes:", dict(sorted(trial.exit_codes.items())))


def test_a_worker_that_dies_with_its_node_goes_offline(trial: SpreadTrial) -> None:
    nodes = trial.cluster.nodes
    for node in nodes:  # Whichever node the worker is on, it must not notice the death.
        node.pause()
    trial.kill_worker("pi-0")
    for node in nodes:
        node.kill()
    start_s = time.monotonic()
    start_nodes(nodes[1:])
    assert read_status(trial)[f"{SERVICE}@pi-0"] == "ready"

    wait_until(lambda: offline_workers(trial) == [f"{SERVICE}@pi-0"], WILL_TIMEOUT_S)
    print(f"offline after {time.monotonic() - start_s:.0f} s")


def test_answers_are_complete_among_many_other_messages(trial: SpreadTrial) -> None:
    """Redis then needs many requests for one wildcard, which the end marker must not overtake."""
    publish_filler(trial.cluster.url, topics=2000)
    for first in range(3):
        assert trial.measure_failover(lambda: None) is not None
        trial.use_new_hosts(first)


@pytest.mark.parametrize(("fault", "remedy"), [("kill", "start"), ("pause", "resume")])
def test_pushes_fail_without_redis_and_nothing_is_lost(
    trial: SpreadTrial, redis: Redis, fault: str, remedy: str
) -> None:
    held = trial.held_marks()
    start_s = time.monotonic()
    getattr(redis, fault)()
    assert trial.operator("ann").run("push", SERVICE, "mark_149=1").exit_code == UNAVAILABLE
    for node in trial.cluster.nodes:
        node.wait_for_exit()
    print(f"{fault}: the push has failed and the nodes have exited after {time.monotonic() - start_s:.0f} s")
    assert trial.held_marks() == held

    getattr(redis, remedy)()
    start_nodes(trial.cluster.nodes)
    trial.assert_nothing_is_lost()
    assert trial.measure_failover(lambda: None) is not None
    trial.wait_until_settled()


def has_cached(operator: Person, scope: str) -> bool:
    """Return whether an operator's host has stored a journal of a scope."""
    for path in operator.state_dir.glob(f"*/{MESSAGES_FILE}"):
        if scope in Topics("system/config").scopes_in(Replica(path).load()):
            return True
    return False


def restart_without_data(trial: SpreadTrial, redis: Redis) -> None:
    redis.kill()
    for node in trial.cluster.nodes:
        node.wait_for_exit()
    redis.erase()
    redis.start()
    start_nodes(trial.cluster.nodes)
    wait_until(lambda: len(read_status(trial)) == WORKERS)  # A worker is unknown until it has reconnected.


def test_workers_restore_only_their_own_settings_to_an_empty_redis(trial: SpreadTrial, redis: Redis) -> None:
    assert idle_marks(trial)
    restart_without_data(trial, redis)

    def read_gaps() -> list[str]:
        result = trial.operator(f"ci-{token_hex(4)}").run("status", "--json")
        return re.findall(r"the broker lacks what \S+ has pushed to ([^,]+),", result.stdout)

    wait_until(lambda: set(read_gaps()) == {IDLE_SERVICE})
    assert trial.operator("new").read("get", f"{SERVICE}@pi-0", "mark_0") == 1
    assert idle_marks(trial) == []


def test_watch_restores_all_settings_to_an_empty_redis(trial: SpreadTrial, redis: Redis) -> None:
    monitor = trial.operator("monitor")
    with monitor.start("watch", stdout=subprocess.DEVNULL) as watch:
        try:
            wait_until(lambda: has_cached(monitor, IDLE_SERVICE))
            restart_without_data(trial, redis)
            wait_until(lambda: idle_marks(trial))
            trial.wait_until_settled()
            trial.assert_nothing_is_lost()
        finally:
            watch.kill()


def test_commands_work_through_a_load_balancer(trial: SpreadTrial) -> None:
    nodes = itertools.cycle(trial.cluster.nodes)

    def forward(client: socket.socket) -> None:
        forward_to_broker(client, next(nodes).port)

    with serve(forward) as port:
        first = trial.cluster.nodes[0]
        ann = trial.operator("ann", replace_all(first.url, {f":{first.port}?": f":{port}?"}))
        assert len(ann.read("push", SERVICE, "mark_149=1")["applied"]) == WORKERS
        assert all("mark_149" in marks for marks in trial.held_marks().values())
        assert "servers share" not in ann.type("doctor")


def test_a_read_only_user_reads_what_the_worker_holds(trial: SpreadTrial) -> None:
    assert "mark_0" in trial.held_marks()["pi-0"]
    for number in range(3):
        guest = trial.operator(f"guest-{number}", replace_all(trial.cluster.url, GUEST))
        # The guest may not query the worker, so the value is unconfirmed.
        assert guest.read("get", f"{SERVICE}@pi-0", "mark_0", exit_code=5) == 1


def test_no_node_is_taken_to_be_late(trial: SpreadTrial) -> None:
    for number, node in enumerate(trial.cluster.nodes):
        with patch.dict(os.environ, trial.operator(f"new-{number}", node.url).environment), Fleet() as fleet:
            assert len(fleet.workers()) == WORKERS
            assert not is_broker_late(fleet)


def test_retained_messages_precede_the_next_acknowledgement(cluster: Cluster) -> None:
    """Otherwise a catch-up that restarts mistakes the end marker of its earlier attempt for its own."""
    topic = "system/config/robot/test"
    cluster.publish(topic, b"x")
    events = []
    with closing(connect(cluster.url)) as connection:
        for _ in range(10):
            connection.subscribe([topic])
        while len(events) < 20:
            events += [type(event) for event in connection.poll(1) if isinstance(event, Received | Subscribed)]
    assert events == [Subscribed, Received] * 10


def test_a_retained_message_expires(cluster: Cluster) -> None:
    topic = "system/config/robot/test"
    with closing(connect(cluster.url)) as connection:
        connection.publish(topic, b"x", expiry_s=3)
        wait_until(lambda: read_retained(connection, topic))
        wait_until(lambda: not read_retained(connection, topic))


def test_a_subscription_can_decline_the_retained_messages(cluster: Cluster) -> None:
    topic = "system/config/robot/test"
    cluster.publish(topic, b"x")
    events = []
    with closing(connect(cluster.url)) as connection:
        connection.stop_echo(topic, may_unsubscribe=False)
        connection.subscribe([topic])
        while len(events) < 3:
            events += [type(event) for event in connection.poll(1) if isinstance(event, Received | Subscribed)]
    assert events == [Subscribed, Subscribed, Received]


def test_the_script_enforces_passwords_and_acls(cluster: Cluster) -> None:
    url, topic = cluster.nodes[0].url, "system/config/robot/test"
    for login in ("worker:wrong@", "nobody:secret@", ""):
        with pytest.raises(LoginRefusedError):
            connect(replace_all(url, {f"worker:{PASSWORD}@": login}))
    guest_url = replace_all(url, GUEST)
    with pytest.raises(LoginRefusedError):
        connect(guest_url, Publish(topic, b"will"))
    with closing(connect(guest_url)) as guest, pytest.raises(BrokerError, match="does not let this user write"):
        write_retained(guest, topic, b"x")
    with closing(connect(guest_url)) as guest, pytest.raises(BrokerError, match="does not let this user read"):
        read_retained(guest, "$SYS/#")


def test_a_client_that_got_a_will_of_a_hung_node_gets_its_later_messages(cluster: Cluster) -> None:
    hung, *others = cluster.nodes
    will, later = Publish("system/config/robot/will", b"will"), Publish("system/config/robot/later", b"later")

    def receives(connection: Connection, message: Publish) -> bool:
        return any(isinstance(event, Received) and event.topic == message.topic for event in connection.poll(0.1))

    with closing(connect(hung.url, will)), closing(connect(others[0].url)) as subscriber:
        subscriber.subscribe([will.topic, later.topic])
        hung.pause()
        for node in others:  # Each node numbers its messages, and these now have higher numbers than the hung one.
            publish_filler(node.url, topics=1)
        wait_until(lambda: receives(subscriber, will), WILL_TIMEOUT_S)
        hung.resume()
        cluster.publish(later.topic, later.payload)
        wait_until(lambda: receives(subscriber, later))


@pytest.mark.parametrize("count", [6, 1500])
def test_an_operator_sees_all_workers_even_if_the_trust_document_is_lost(
    cluster: Cluster, tmp_path: Path, count: int
) -> None:
    with patch.dict(os.environ, TARS_SETTINGS_STATE_DIR=str(tmp_path / "operator")):
        broker = {"TARS_SETTINGS_BROKER": cluster.url}  # `create_fleet` returns it without the password.
        check_large_reads(resolve_config({}, os.environ | create_fleet(cluster.url).environment | broker), count)
