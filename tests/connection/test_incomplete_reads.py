"""An operator reads the whole fleet, however slow the link is, or gets an error."""

import socket
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from itertools import count
from typing import Any

import pytest

from tars_settings import BrokerError
from tars_settings.connection import notifier
from tars_settings.connection.mqtt import Connection
from tars_settings.protocol.events import Event, Received
from tars_settings.protocol.gossip import catchup
from tars_settings.protocol.status import Status
from tars_settings.testing.clock import FakeClock
from tests.support.command_line import invent_worker
from tests.support.fleets import BrokerFleet
from tests.support.runtimes import SetRuntime, SkippingClock, call_when_idle
from tests.support.servers import packet, read_packet, serve
from tests.support.waiting import wait_until

pytestmark = pytest.mark.usefixtures("short_waits")

WORKERS = 60


@contextmanager
def proxy(
    broker_port: int, pass_status: Callable[[], bool], pass_trust: Callable[[], bool] = lambda: True
) -> Iterator[int]:
    """Yield the port of a proxy that calls *pass_status* before each status. After False, the link stalls for good."""

    def handle(client: socket.socket) -> None:
        with socket.create_connection(("127.0.0.1", broker_port)) as broker, broker.makefile("rb") as stream:

            def upload() -> None:
                with suppress(OSError):
                    while data := client.recv(4096):
                        broker.sendall(data)
                    broker.shutdown(socket.SHUT_RDWR)

            threading.Thread(target=upload, daemon=True).start()
            is_open = True
            while True:
                header, body = read_packet(stream)
                if b"/_trust" in body and not pass_trust():
                    continue
                if is_open := is_open and (b"/worker-" not in body or pass_status()):
                    client.sendall(packet(header, body))

    with serve(handle) as port:
        yield port


def is_status(event: Event) -> bool:
    return isinstance(event, Received) and "/worker-" in event.topic


def time_out_once(has_stalled: Callable[[Connection], object]) -> dict[str, Any]:
    """Return the fields of a runtime in which the first read that stalls times out at once."""
    clock = SkippingClock()

    def skip(connection: Connection) -> None:
        if has_stalled(connection):
            clock.skipped_s = catchup.TIMEOUT_S

    return {"clock": clock, "transport": call_when_idle(skip)}


@pytest.fixture(autouse=True)
def _workers(fleet: BrokerFleet) -> None:
    for number in range(WORKERS):
        invent_worker(fleet.environment(), fleet.broker, f"worker-{number}", Status("ready"))
    with fleet.operator():  # With a cached trust document, a partial read looks like a valid fleet.
        pass


def test_a_new_host_asks_again_for_a_trust_document_that_a_backlog_held_back(
    fleet: BrokerFleet, set_runtime: SetRuntime
) -> None:
    """While a client's socket is full, mosquitto 2.0.11 keeps retained messages until the next subscription."""
    clock = SkippingClock()

    def end_backlog(connection: Connection) -> None:
        if len(statuses) >= WORKERS and not connection.unanswered:
            clock.skipped_s = catchup.TIMEOUT_S

    class Counting(call_when_idle(end_backlog)):
        def poll(self, timeout_s: float) -> list[Event]:
            events = super().poll(timeout_s)
            statuses.extend(filter(is_status, events))
            return events

    statuses: list[Event] = []
    with proxy(fleet.broker.port, lambda: True, lambda: clock.skipped_s > 0) as port:
        set_runtime(f"mqtt://127.0.0.1:{port}", clock=clock, transport=Counting)
        with fleet.operator("new", port) as operator:
            assert len(operator.workers()) == WORKERS


def test_a_read_outlasts_every_timeout_while_messages_keep_arriving(
    fleet: BrokerFleet, set_runtime: SetRuntime, monkeypatch: pytest.MonkeyPatch
) -> None:
    clock, monotonic = FakeClock(stopped_at=0), time.monotonic
    pending: list[Event] = []

    class OneStatusPerSecond(Connection):
        has_paused = False

        def poll(self, timeout_s: float) -> list[Event]:
            if not pending:
                pending.extend(super().poll(timeout_s))
            if not pending:
                return []
            self.has_paused = is_status(pending[0]) and not self.has_paused
            if self.has_paused:
                clock.advance(1)
                time.sleep(0.002)  # The waiting thread reads the clock meanwhile.
                return []
            return [pending.pop(0)]

    monkeypatch.setattr(time, "monotonic", lambda: monotonic() + clock.monotonic())
    monkeypatch.setattr(notifier, "MAX_WAIT_S", 0.002)
    set_runtime(fleet.broker.url, transport=OneStatusPerSecond)
    with fleet.operator() as operator:
        assert (len(operator.workers()), operator.problems) == (WORKERS, ())
    assert clock.monotonic() >= WORKERS


@pytest.mark.release
def test_an_operator_on_a_slow_link_sees_every_worker(fleet: BrokerFleet) -> None:
    def throttle() -> bool:
        time.sleep(0.2)  # The link's bandwidth: the whole replay outlasts every timeout.
        return True

    with proxy(fleet.broker.port, throttle) as port, fleet.operator(port=port) as operator:
        assert (len(operator.workers()), operator.problems) == (WORKERS, ())


def test_opening_a_fleet_fails_if_the_link_stalls_halfway(fleet: BrokerFleet, set_runtime: SetRuntime) -> None:
    statuses, has_stalled = count(), threading.Event()

    def pass_first_half() -> bool:
        if next(statuses) >= WORKERS / 2:
            has_stalled.set()
        return not has_stalled.is_set()

    with proxy(fleet.broker.port, pass_first_half) as port:
        set_runtime(f"mqtt://127.0.0.1:{port}", **time_out_once(lambda _: has_stalled.is_set()))
        with pytest.raises(BrokerError, match=r"timed out before it was complete.*max_queued_messages"):
            fleet.operator(port=port).__enter__()


def test_a_refresh_fails_if_the_broker_hangs(fleet: BrokerFleet, set_runtime: SetRuntime) -> None:
    is_paused = threading.Event()
    set_runtime(fleet.broker.url, **time_out_once(lambda connection: is_paused.is_set() and connection.unanswered))
    with fleet.operator() as operator:
        fleet.broker.pause()
        is_paused.set()
        with pytest.raises(BrokerError, match="timed out before it was complete"):
            operator.refresh()
        fleet.broker.resume()
        operator.refresh()


def test_an_export_fails_after_a_read_that_timed_out(fleet: BrokerFleet, set_runtime: SetRuntime) -> None:
    is_paused = threading.Event()
    set_runtime(fleet.broker.url, **time_out_once(lambda connection: is_paused.is_set() and connection.unanswered))
    with fleet.operator() as operator:
        fleet.broker.pause()
        is_paused.set()
        with pytest.raises(BrokerError):
            operator.refresh()
    fleet.broker.resume()
    with pytest.raises(BrokerError, match="nothing was saved"):
        operator.export()


def test_an_export_fails_only_while_the_broker_is_down(fleet: BrokerFleet) -> None:
    with fleet.operator() as operator:
        backup = operator.export()
        fleet.broker.stop()
        wait_until(lambda: operator.session.client.state == "offline")
        with pytest.raises(BrokerError):
            operator.export()
        fleet.broker.start()
        assert operator.export() == backup
    assert operator.export() == backup, "a closed fleet exports what it has read"
