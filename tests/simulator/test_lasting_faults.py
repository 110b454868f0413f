"""Failed catch-ups back off, so that a lasting fault costs a metered worker little traffic (R5)."""

from collections.abc import Callable

import pytest

from tars_settings.protocol.events import Event, PublishDenied, Received, Subscribed
from tars_settings.protocol.journal import Delta
from tests.simulator.fleet import OPS, sign_deltas
from tests.simulator.single_host import JOURNAL, drop, new_host, start
from tests.simulator.world import TOPICS, Host, Link
from tests.support.journals import message

HOUR_S = 3600
STATUS_INTERVAL_S = 660

Fault = Callable[[Host, pytest.MonkeyPatch], None]


def slow_link(host: Host, monkeypatch: pytest.MonkeyPatch) -> None:
    host.latency_s = 4


def other_fleet_key(host: Host, monkeypatch: pytest.MonkeyPatch) -> None:
    host.broker.retained[TOPICS.trust] = b"x" * len(host.broker.retained[TOPICS.trust])


def outdated_fleet_key(host: Host, monkeypatch: pytest.MonkeyPatch) -> None:
    host.disk = dict(host.broker.retained)
    other_fleet_key(host, monkeypatch)


def no_trust_document(host: Host, monkeypatch: pytest.MonkeyPatch) -> None:
    del host.broker.retained[TOPICS.trust]


def dropped_acknowledgements(host: Host, monkeypatch: pytest.MonkeyPatch) -> None:
    drop(monkeypatch, lambda event: isinstance(event, Subscribed) and JOURNAL in event.topics)


def denied_read(host: Host, monkeypatch: pytest.MonkeyPatch) -> None:
    deliver = Link.deliver

    def deny(link: Link, event: Event, **options: bool) -> None:
        if isinstance(event, Subscribed) and JOURNAL in event.topics:
            event = Subscribed(event.topics, denied=(JOURNAL,))
        deliver(link, event, **options)

    del host.broker.retained[JOURNAL]
    monkeypatch.setattr(Link, "deliver", deny)


def denied_status(host: Host, monkeypatch: pytest.MonkeyPatch) -> None:
    def deny() -> None:
        host.handle(PublishDenied("status", "not authorized"))
        host.world.after(STATUS_INTERVAL_S, deny)

    host.world.after(1, deny)


def denied_repair(host: Host, monkeypatch: pytest.MonkeyPatch) -> None:
    def deny(link: Link, topic: str, payload: bytes) -> None:
        host.world.seen.append((topic, payload))
        link.deliver(PublishDenied(topic, "not authorized"))

    host.disk = dict(host.broker.retained)
    host.broker.retained.clear()
    monkeypatch.setattr(Link, "publish", deny)


FAULTS = [
    slow_link,
    other_fleet_key,
    outdated_fleet_key,
    no_trust_document,
    dropped_acknowledgements,
    denied_read,
    denied_status,
    denied_repair,
]


def new_metered_host() -> Host:
    host = new_host()
    host.keepalive_s, host.is_frugal = 600, True
    return host


def count_bytes(host: Host) -> int:
    """Return the size of all topics and payloads that a lone host has sent and received."""
    total = sum(len(topic) + len(payload) for topic, payload in host.world.seen)
    for event in host.events:
        if isinstance(event, Received):
            total += len(event.topic) + len(event.payload)
        elif isinstance(event, Subscribed):
            total += sum(map(len, event.topics))
    return total


def measure_daily_bytes(host: Host) -> int:
    """Start a worker, and return its traffic on the day that begins four hours later."""
    start(host)
    host.world.run(4 * HOUR_S)
    early_bytes = count_bytes(host)
    host.world.run(28 * HOUR_S)
    return count_bytes(host) - early_bytes


@pytest.fixture(scope="module")
def usual_bytes() -> int:
    return measure_daily_bytes(new_metered_host())


@pytest.mark.parametrize("fault", FAULTS)
def test_after_four_hours_of_a_fault_a_metered_worker_uses_at_most_twice_its_usual_traffic(
    fault: Fault, usual_bytes: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    host = new_metered_host()
    fault(host, monkeypatch)
    assert 0 < measure_daily_bytes(host) <= 2 * usual_bytes


@pytest.mark.parametrize(
    ("fault", "is_worker", "keepalive_s", "per_hour"),
    [
        (slow_link, True, None, 6),
        (denied_read, True, None, 60),
        (slow_link, False, 600, 55),
        (denied_read, False, 600, 60),
    ],
)
def test_other_workers_back_off_only_after_timeouts_and_operators_never(
    fault: Fault, is_worker: bool, keepalive_s: int | None, per_hour: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    host = new_host()
    host.is_worker, host.keepalive_s = is_worker, keepalive_s
    fault(host, monkeypatch)
    peer = start(host)
    host.world.run(HOUR_S / 2)
    early = peer.completed_catch_ups
    host.world.run(HOUR_S)
    assert 2 * (peer.completed_catch_ups - early) == pytest.approx(per_hour, abs=5)


def test_a_worker_that_has_backed_off_receives_pushes_and_recovers_within_one_interval() -> None:
    host = new_metered_host()
    host.latency_s = 4
    peer = start(host)
    host.world.run(24 * HOUR_S)
    host.broker.publish(*message(JOURNAL, [sign_deltas(OPS, Delta(2, 0, values={"a": 2}))]))
    host.world.run(24 * HOUR_S + 15)
    assert (host.settings, peer.is_truncated) == ({"a": 2}, True)
    host.latency_s = 0.02
    host.world.run(26.3 * HOUR_S)
    assert peer.problems(host.now) == []


def test_a_complete_catch_up_resets_the_backoff() -> None:
    host = new_metered_host()
    host.latency_s = 4
    peer = start(host)
    host.world.run(4 * HOUR_S)
    host.latency_s = 0.02
    host.world.run(7 * HOUR_S)
    host.latency_s = 4
    while not peer.is_truncated:
        host.world.run(host.world.now_s + 1)
    host.world.run(host.world.now_s + 30)  # The first retry times out too.
    host.latency_s = 0.02
    host.world.run(host.world.now_s + 70)
    assert peer.problems(host.now) == []
