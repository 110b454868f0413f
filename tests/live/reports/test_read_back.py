"""A worker repairs its retained status on real brokers, with MQTT 5 and 3.1.1."""

import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, field
from typing import Any

import pytest
from msgspec.structs import replace

from tars_settings import Fleet, Live, Settings, join
from tars_settings.connection.address import BrokerAddress
from tars_settings.connection.mqtt import Connection
from tars_settings.protocol.events import Disconnected, Event, Publish, Received
from tars_settings.protocol.status import Status, encode_status, parse_status
from tests.support.brokers import Mosquitto
from tests.support.fleets import BrokerFleet
from tests.support.runtimes import SetRuntime, SkippingClock, change_runtime
from tests.support.servers import refuse_mqtt_5
from tests.support.waiting import wait_for_worker, wait_until
from tests.support.worker_internals import catch_up, get_cipher, is_read_back_finished

TOPIC = "system/config/robot/_status/pi-3"


class RobotSettings(Settings, service="robot"):
    speed: int = 0


@dataclass
class Link:
    """The worker's traffic on its status topic, and the faults to inject."""

    clock: SkippingClock = field(default_factory=SkippingClock)
    traffic: list[str] = field(default_factory=list)
    will: bytes = b""
    unstored: int = 0
    """How many of the next statuses are forwarded but not retained."""
    drops_session: threading.Event = field(default_factory=threading.Event)
    """If set, the connection breaks instead of delivering the next status."""


Start = Callable[[Mosquitto], Live[RobotSettings]]


@pytest.fixture
def link() -> Link:
    return Link()


@pytest.fixture(params=["5", "3.1.1"])
def start(
    request: pytest.FixtureRequest,
    fleet: BrokerFleet,
    link: Link,
    set_runtime: SetRuntime,
    monkeypatch: pytest.MonkeyPatch,
) -> Iterator[Start]:
    class Tapped(Connection):
        def __init__(self, address: BrokerAddress, client_id: str, will: Publish) -> None:
            super().__init__(address, client_id, will)
            self.will, self.is_broken = will, False

        def publish(self, topic: str, payload: bytes, *, retain: bool = True, expiry_s: int = 0) -> None:
            if topic == TOPIC:
                link.will = self.will.payload
                link.traffic.append("sent")
                if link.drops_session.is_set():
                    link.drops_session.clear()
                    self.abandon()
                    self.is_broken = True
                if link.unstored:
                    link.unstored, retain = link.unstored - 1, False
            super().publish(topic, payload, retain=retain, expiry_s=expiry_s)

        def subscribe(self, topics: Sequence[str], *, skip_own: bool = False) -> None:
            link.traffic += ["subscribed"] * (TOPIC in topics)
            super().subscribe(topics, skip_own=skip_own)

        def poll(self, timeout_s: float) -> list[Event]:
            if self.is_broken:
                return [Disconnected("the network failed")]
            events = super().poll(min(timeout_s, 0.05))  # A test can skip time.
            link.traffic += ["received" for it in events if isinstance(it, Received) and it.topic == TOPIC]
            return events

    with ExitStack() as stack:

        def start(broker: Mosquitto) -> Live[RobotSettings]:
            port = broker.port if request.param == "5" else stack.enter_context(refuse_mqtt_5(broker.port))
            url = f"mqtt://localhost:{port}"  # It differs from the operator's URL, which keeps its runtime.
            monkeypatch.setenv("TARS_SETTINGS_BROKER", url)
            set_runtime(url, transport=Tapped, clock=link.clock, read_back_delay_s=0.1)
            live = stack.enter_context(join(RobotSettings))
            wait_until(lambda: "received" in link.traffic)
            settle(live)
            return live

        yield start


def settle(live: Live[Any]) -> None:
    """Wait until the worker has finished its read-back."""
    wait_until(lambda: is_read_back_finished(live))


def is_shown(live: Live[Any], broker: Mosquitto) -> bool:
    """Return whether the broker retains the worker's real status."""
    content = get_cipher(live).decrypt(TOPIC, broker.retained(TOPIC).get(TOPIC, b""))
    status = parse_status(content or b"")
    return status is not None and status.state == "ready" and replace(status, at=0) == live.status


def refresh(live: Live[Any], link: Link) -> None:
    """Skip to the next periodic status, and wait until an echo of it would have arrived."""
    link.traffic.clear()
    link.clock.skipped_s += 700
    wait_until(lambda: "sent" in link.traffic)
    catch_up(live)


def test_a_late_will_is_replaced(start: Start, link: Link, broker: Mosquitto) -> None:
    live = start(broker)
    broker.publish(TOPIC, link.will)
    wait_until(lambda: is_shown(live, broker))


def test_a_status_that_the_broker_forwards_but_does_not_store_is_repaired(
    start: Start, link: Link, broker: Mosquitto
) -> None:
    live = start(broker)
    link.unstored = 2
    live.set_problem("motor", "is stuck")
    wait_until(lambda: not link.unstored and is_shown(live, broker))


def test_a_status_from_a_backup_is_replaced(start: Start, broker: Mosquitto) -> None:
    live = start(broker)
    broker.save()
    live.set_problem("motor", "is stuck")
    wait_until(lambda: is_shown(live, broker))
    broker.kill()
    broker.start()
    wait_until(lambda: is_shown(live, broker))


def test_the_status_of_a_previous_process_is_not_a_name_clash(start: Start, broker: Mosquitto) -> None:
    live = start(broker)
    broker.publish(TOPIC, get_cipher(live).encrypt(TOPIC, encode_status(Status("ready", at=1, run="old"))))
    wait_until(lambda: is_shown(live, broker))
    assert live.status.problems == ()


@pytest.mark.parametrize("stale", ["will", "status"])
def test_both_bridged_brokers_are_repaired_when_one_returns_much_later(
    start: Start, link: Link, broker: Mosquitto, stale: str
) -> None:
    live = start(broker)
    bridge = ["connection other", f"address 127.0.0.1:{broker.port}", "topic system/config/# both 1"]
    with Mosquitto(options=bridge) as other:
        wait_until(lambda: is_shown(live, other))
        other.stop()
        config = other.directory / "mosquitto.conf"
        bridged = config.read_text()
        if stale == "will":  # It publishes the will while the bridge is down.
            config.write_text(bridged.partition(bridge[0])[0])
            other.start()
            other.publish(TOPIC, link.will)
            other.stop()
            config.write_text(bridged)
        live.set_problem("motor", "is stuck")
        wait_until(lambda: is_shown(live, broker))
        settle(live)
        refresh(live, link)
        other.start()
        wait_until(lambda: "received" in link.traffic and is_shown(live, broker) and is_shown(live, other))


def test_two_hosts_with_one_name_stop_publishing(
    start: Start, broker: Mosquitto, fleet: BrokerFleet, monkeypatch: pytest.MonkeyPatch
) -> None:
    first = start(broker)
    monkeypatch.setenv("TARS_SETTINGS_STATE_DIR", str(fleet.state_dir("clone")))
    second = start(broker)
    for live in first, second:
        wait_until(lambda live=live: "another host is also named pi-3" in str(live.status.problems))
    wait_until(lambda: is_read_back_finished(first) and is_read_back_finished(second))


def test_an_idle_worker_receives_nothing_on_its_status_topic(start: Start, link: Link, broker: Mosquitto) -> None:
    live = start(broker)
    for _ in range(2):
        refresh(live, link)
        assert set(link.traffic) == {"sent"}


def test_a_push_waits_for_a_worker_that_only_reconnects(
    start: Start, link: Link, broker: Mosquitto, operator: Fleet
) -> None:
    live = start(broker)
    wait_for_worker(operator, "robot")
    change_runtime(operator, reconnect_wait_s=30)
    link.drops_session.set()
    result = operator.push("robot", {"speed": 3}, force=True, timeout_s=30)
    assert not link.drops_session.is_set()
    assert (result.applied, result.left, result.is_ok, live.current.speed) == (("robot@pi-3",), (), True, 3)
