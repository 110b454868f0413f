"""A status ages in an open fleet, although no message says that its worker has died."""

import asyncio
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace

import pytest

from tars_settings import Fleet, Settings
from tars_settings.connection.runtime import resolve_runtime
from tars_settings.errors import BrokerError
from tars_settings.protocol.crypto import Cipher
from tars_settings.protocol.events import Disconnected, Publish
from tars_settings.protocol.status import Status, encode_status
from tars_settings.testing import InMemoryFleet
from tars_settings.testing.broker import InMemoryConnection
from tars_settings.testing.clock import FakeClock
from tests.support.command_line import TOPICS
from tests.support.operators import departures
from tests.support.waiting import wait_until

MINUTE_S = 60
TOPIC = TOPICS.status("api", "cellar")


class ApiSettings(Settings, service="api"):
    rate: int = 1


@pytest.fixture
def fleet() -> Iterator[InMemoryFleet]:
    with InMemoryFleet(manual_clock=True) as fleet:
        yield fleet


def now(fleet: InMemoryFleet) -> int:
    return int(resolve_runtime(fleet.config.broker).clock.time())


def encrypt(fleet: InMemoryFleet, status: Status) -> bytes:
    return Cipher(fleet.config.require_fleet().fleet_key, TOPICS).encrypt(TOPIC, encode_status(status))


def report(fleet: InMemoryFleet, at: int, run: str = "first") -> None:
    fleet.broker.publish(Publish(TOPIC, encrypt(fleet, Status("ready", at=at, run=run))))
    fleet.settle()


def is_online(fleet: Fleet) -> bool:
    (worker,) = fleet.workers()
    assert worker.is_silent != worker.is_online
    return worker.is_online


def assert_silent_after(fleet: InMemoryFleet, minutes: int, reader: Fleet | None = None) -> None:
    fleet.advance(minutes * MINUTE_S - 1)
    assert is_online(reader or fleet)
    fleet.advance(2)
    assert not is_online(reader or fleet)


def reconnect(fleet: InMemoryFleet) -> None:
    with fleet.broker.lock:
        for connection in fleet.broker.connections:
            connection.deliver(Disconnected("the network has failed"))
        fleet.broker.connections = []
    fleet.settle()


@pytest.mark.parametrize("age_min", [0, 20])
def test_a_retained_status_is_stale_25_minutes_after_it_was_written(fleet: InMemoryFleet, age_min: int) -> None:
    report(fleet, now(fleet) - age_min * MINUTE_S)
    with Fleet() as reader:
        assert_silent_after(fleet, 25 - age_min, reader)


@pytest.mark.parametrize("skew_min", [-60, -20, 0, 60])
def test_a_live_status_ages_from_its_arrival_whatever_its_clock_says(fleet: InMemoryFleet, skew_min: int) -> None:
    report(fleet, now(fleet) + skew_min * MINUTE_S)
    fleet.advance(11 * MINUTE_S)
    report(fleet, now(fleet) + skew_min * MINUTE_S)
    reconnect(fleet)
    assert_silent_after(fleet, 25)
    report(fleet, now(fleet) + skew_min * MINUTE_S)
    assert is_online(fleet)


@pytest.mark.parametrize("skew_min", [0, 60])
def test_a_replayed_status_does_not_become_young_again(fleet: InMemoryFleet, skew_min: int) -> None:
    first = now(fleet) + skew_min * MINUTE_S
    report(fleet, first)
    fleet.advance(10 * MINUTE_S)
    second = first + 10 * MINUTE_S
    report(fleet, second)
    fleet.advance(20 * MINUTE_S)
    for at in (second, first, second):  # Two bridged brokers swap their statuses, and swap them back.
        report(fleet, at)
    reconnect(fleet)
    assert_silent_after(fleet, 5)
    report(fleet, second)
    assert not is_online(fleet)


def test_a_replayed_status_is_no_sign_of_clock_skew(fleet: InMemoryFleet) -> None:
    first = now(fleet)
    report(fleet, first)
    fleet.advance(30 * MINUTE_S)
    report(fleet, now(fleet))
    report(fleet, first)
    assert fleet.problems == ()


def test_the_clock_of_a_forgotten_worker_is_no_problem(fleet: InMemoryFleet) -> None:
    report(fleet, now(fleet) + 60 * MINUTE_S)
    report(fleet, now(fleet) + 61 * MINUTE_S)
    assert "clock" in fleet.problems[0]
    fleet.forget(fleet.workers())
    assert fleet.problems == ()


def test_a_running_worker_stays_online_however_far_the_clock_advances(fleet: InMemoryFleet) -> None:
    fleet.join(ApiSettings)
    for minutes in (24, 26, 10_000):
        fleet.advance(minutes * MINUTE_S)
        assert is_online(fleet)
    assert departures(fleet) == []


def test_silence_is_no_departure_but_the_restart_after_it_is(fleet: InMemoryFleet) -> None:
    report(fleet, now(fleet))
    assert_silent_after(fleet, 25)
    reconnect(fleet)
    assert departures(fleet) == []
    report(fleet, now(fleet), run="second")
    assert [departure.worker.status.run for departure in departures(fleet)] == ["first"]


def test_departures_are_kept_for_a_day(fleet: InMemoryFleet, monkeypatch: pytest.MonkeyPatch) -> None:
    clock = FakeClock(stopped_at=1)
    monkeypatch.setattr("tars_settings.fleet.observer.observer.time", clock)
    for run in "abcde":
        report(fleet, now(fleet), run=run)
        clock.advance(10 * 60 * MINUTE_S)
    assert [departure.worker.status.run for departure in departures(fleet)] == ["b", "c", "d"]


def test_a_closed_fleet_keeps_its_last_known_state(fleet: InMemoryFleet) -> None:
    report(fleet, now(fleet) - 24 * MINUTE_S)
    with Fleet() as reader:
        pass
    fleet.advance(MINUTE_S + 1)
    assert is_online(reader)


@pytest.mark.parametrize("is_async", [False, True])
def test_waiting_for_news_ends_when_a_status_becomes_stale(tars_fleet: InMemoryFleet, is_async: bool) -> None:
    with ThreadPoolExecutor() as executor, Fleet() as reader:
        report(tars_fleet, now(tars_fleet) - 25 * MINUTE_S + 2)

        def wait_for_silence() -> None:
            news = reader.wait_for_news()
            while is_online(reader):
                news = asyncio.run(reader.wait_for_news_async(news)) if is_async else reader.wait_for_news(news)

        executor.submit(wait_for_silence).result(30)


def test_the_web_uis_stream_announces_a_stale_status(tars_fleet: InMemoryFleet) -> None:
    streams = pytest.importorskip("tars_settings.ui.api.streams")
    report(tars_fleet, now(tars_fleet))

    async def read_event() -> object:
        parts = streams.stream_events(tars_fleet, "api").body_iterator
        await anext(parts)
        tars_fleet.advance(26 * MINUTE_S)
        return await anext(part async for part in parts if part.startswith(b"event"))

    with ThreadPoolExecutor() as executor:
        event = executor.submit(asyncio.run, asyncio.wait_for(read_event(), 30)).result()
    assert '"state":"offline"' in str(event)


@dataclass
class Laptop:
    """The clocks and the network of an operator's host."""

    wall_s: float = 0.0
    monotonic_s: float = 0.0
    is_connected: bool = True

    def time(self) -> float:
        return time.time() + self.wall_s

    def monotonic(self) -> float:
        return time.monotonic() + self.monotonic_s

    def connect(self, *arguments: object) -> InMemoryConnection:
        if not self.is_connected:
            raise BrokerError("the network is down")
        return InMemoryConnection(*arguments)  # type: ignore[arg-type]

    def fleet(self, fleet: InMemoryFleet) -> Fleet:
        return Fleet(runtime=replace(resolve_runtime(fleet.config.broker), clock=self, transport=self.connect))


@pytest.mark.usefixtures("short_waits")
def test_the_operators_own_outage_does_not_make_workers_silent(tars_fleet: InMemoryFleet) -> None:
    laptop = Laptop()
    report(tars_fleet, now(tars_fleet) - 24 * MINUTE_S)
    with laptop.fleet(tars_fleet) as reader:
        laptop.is_connected = False
        tars_fleet.broker.crash()
        wait_until(lambda: reader.session.client.state == "offline")
        laptop.wall_s = laptop.monotonic_s = 90
        assert is_online(reader)
        laptop.is_connected = True
        wait_until(lambda: not is_online(reader))


def test_a_resumed_operator_reads_the_waiting_reports_before_it_judges(tars_fleet: InMemoryFleet) -> None:
    laptop = Laptop()
    report(tars_fleet, now(tars_fleet))
    with laptop.fleet(tars_fleet) as reader:
        tars_fleet.settle()
        with tars_fleet.broker.lock:  # Nothing reaches the operator yet.
            laptop.wall_s = laptop.monotonic_s = 60 * MINUTE_S
            assert is_online(reader)
        reader.refresh()
        wait_until(lambda: not is_online(reader))


@pytest.mark.parametrize(("reported_min", "is_running"), [(0, False), (10, False), (55, True)])
def test_a_suspend_that_stops_the_monotonic_clock_counts_towards_the_age(
    tars_fleet: InMemoryFleet, reported_min: int, is_running: bool
) -> None:
    laptop, start = Laptop(), now(tars_fleet)
    report(tars_fleet, start)
    with laptop.fleet(tars_fleet) as reader:
        laptop.wall_s = 60 * MINUTE_S
        status = Status("ready", at=start + reported_min * MINUTE_S, run="first")
        with tars_fleet.broker.lock:
            tars_fleet.broker.retained[TOPIC] = encrypt(tars_fleet, status)
        reconnect(tars_fleet)
        assert is_online(reader) == is_running
