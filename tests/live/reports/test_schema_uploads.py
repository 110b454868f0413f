"""What a worker sends to a real broker after a reconnect, and which clients are frugal (R5, H1)."""

import socket
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from dataclasses import dataclass, field
from typing import Any

import pytest

from tars_settings import Fleet, Live, Settings, join
from tars_settings.config import FleetConfig
from tars_settings.connection.mqtt import Connection
from tars_settings.protocol.events import Connected, Disconnected, Event, Now
from tars_settings.protocol.gossip.peer import Peer
from tests.support.brokers import Mosquitto
from tests.support.fleets import BrokerFleet
from tests.support.runtimes import SetRuntime, SkippingClock
from tests.support.servers import refuse_mqtt_5
from tests.support.waiting import wait_until
from tests.support.worker_internals import catch_up, is_read_back_finished

pytestmark = pytest.mark.usefixtures("short_waits")

SCHEMAS = "system/config/robot/_schema/+"
STATUS = "system/config/robot/_status/pi-3"
METERED = "?keepalive=600"


class RobotSettings(Settings, service="robot"):
    speed: int = 0


@dataclass
class Link:
    clock: SkippingClock = field(default_factory=SkippingClock)
    schemas: int = 0
    statuses: int = 0
    """The number of statuses in the current session."""
    must_drop: bool = False
    loses_status: bool = False
    """Whether the next drop leaves neither a status nor a will on the broker."""


Start = Callable[[str], Live[RobotSettings]]


@pytest.fixture
def link() -> Link:
    return Link()


@pytest.fixture
def start(fleet: BrokerFleet, link: Link, set_runtime: SetRuntime, monkeypatch: pytest.MonkeyPatch) -> Iterator[Start]:
    class Tapped(Connection):
        def publish(self, topic: str, payload: bytes, *, retain: bool = True, expiry_s: int = 0) -> None:
            link.schemas += "/_schema/" in topic
            link.statuses += "/_status/" in topic
            super().publish(topic, payload, retain=retain, expiry_s=expiry_s)

        def poll(self, timeout_s: float) -> list[Event]:
            if link.must_drop:
                link.statuses, link.must_drop = 0, False
                if link.loses_status:
                    super().publish(STATUS, b"")
                    self.close()
                return [Disconnected("the network failed")]
            return super().poll(min(timeout_s, 0.02))  # A test can skip time.

    with ExitStack() as stack:

        def start(url: str) -> Live[RobotSettings]:
            monkeypatch.setenv("TARS_SETTINGS_BROKER", url)
            set_runtime(url, transport=Tapped, clock=link.clock, read_back_delay_s=2.0)
            live = stack.enter_context(join(RobotSettings))
            settle(live, link)
            link.schemas = 0
            return live

        yield start


def settle(live: Live[Any], link: Link) -> None:
    """Wait until the worker has reported, and has read its status back."""
    wait_until(lambda: link.statuses and not link.must_drop)
    link.clock.skipped_s += 2
    wait_until(lambda: is_read_back_finished(live))
    statuses = link.statuses
    catch_up(live)  # Like the second read of a session.
    wait_until(lambda: link.statuses > statuses)


@pytest.mark.parametrize(("options", "uploads"), [("", 1), (METERED, 0)], ids=["ordinary", "metered"])
def test_a_reconnect_uploads_the_schema_at_most_once(
    start: Start, link: Link, broker: Mosquitto, options: str, uploads: int
) -> None:
    live = start(f"mqtt://localhost:{broker.port}{options}")
    link.must_drop = True
    settle(live, link)
    assert link.schemas == uploads


def test_a_metered_worker_restores_its_schema_if_its_status_is_lost_too(
    start: Start, link: Link, broker: Mosquitto
) -> None:
    """The broker has the trust document, as it does when another peer has repaired it first."""
    live = start(f"mqtt://localhost:{broker.port}{METERED}")
    (schema,) = broker.retained(SCHEMAS)
    broker.publish(schema, b"")
    link.loses_status = link.must_drop = True
    settle(live, link)
    wait_until(lambda: schema in broker.retained(SCHEMAS))


def test_a_metered_worker_restores_its_schema_when_it_finds_another_loss(
    start: Start, link: Link, broker: Mosquitto
) -> None:
    live = start(f"mqtt://localhost:{broker.port}{METERED}")
    link.statuses = 0
    broker.restart(empty=True)
    wait_until(lambda: link.statuses)
    assert link.schemas == 1, "it does not wait for the read-back"
    settle(live, link)
    assert broker.retained(SCHEMAS)


@pytest.fixture
def sessions(monkeypatch: pytest.MonkeyPatch) -> list[Connected]:
    """The start of each session of any peer."""
    events, handle = list[Connected](), Peer.handle

    def record(peer: Peer, event: Event, now: Now) -> Any:
        if isinstance(event, Connected):
            events.append(event)
        return handle(peer, event, now)

    monkeypatch.setattr(Peer, "handle", record)
    return events


@pytest.mark.parametrize(
    ("servers", "is_frugal"),
    [
        ("localhost:{one}?keepalive=300", True),
        ("localhost:{one}?keepalive=299", False),
        ("localhost:{one},localhost:{two}?keepalive=600", False),
        ("two-records.test:{one}?keepalive=600", False),
    ],
)
def test_only_a_metered_worker_with_one_server_is_frugal(
    start: Start,
    sessions: list[Connected],
    broker: Mosquitto,
    monkeypatch: pytest.MonkeyPatch,
    servers: str,
    is_frugal: bool,
) -> None:
    resolve = socket.getaddrinfo
    with refuse_mqtt_5(broker.port) as other_port:

        def resolve_two_records(host: str, *arguments: Any, **options: Any) -> Any:
            if host != "two-records.test":
                return resolve(host, *arguments, **options)
            return [resolve("127.0.0.1", port, 0, socket.SOCK_STREAM)[0] for port in (broker.port, other_port)]

        monkeypatch.setattr(socket, "getaddrinfo", resolve_two_records)
        start("mqtt://" + servers.format(one=broker.port, two=other_port)).close()
    assert sessions[-1].is_frugal == is_frugal


def test_an_operator_on_a_metered_link_is_not_frugal(fleet: BrokerFleet, sessions: list[Connected]) -> None:
    config = FleetConfig(
        fleet.broker.url + METERED, fleet.key, None, "laptop", fleet.state_dir("laptop"), "system/config"
    )
    with Fleet(config) as operator:
        operator.snapshot()
    assert sessions == [Connected(is_frugal=False)]
