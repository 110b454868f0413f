"""An operator reads the whole fleet, however slow the link is, or gets an error."""

import socket
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from itertools import count

import pytest

from tars_settings import BrokerError, Fleet
from tars_settings.protocol.status import Status
from tests.support.command_line import invent_worker
from tests.support.fleets import BrokerFleet
from tests.support.servers import packet, read_packet, serve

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


@pytest.fixture(autouse=True)
def _workers(fleet: BrokerFleet) -> None:
    for number in range(WORKERS):
        invent_worker(fleet.environment(), fleet.broker, f"worker-{number}", Status("ready"))
    with fleet.operator():  # With a cached trust document, a partial read looks like a valid fleet.
        pass


def test_a_new_host_asks_again_for_a_trust_document_that_a_backlog_held_back(fleet: BrokerFleet) -> None:
    """While a client's socket is full, mosquitto 2.0.11 keeps retained messages until the next subscription."""
    backlog_end_s = [time.monotonic() + 3]

    def extend_backlog() -> bool:
        backlog_end_s.append(time.monotonic() + 3)
        return True

    with (
        proxy(fleet.broker.port, extend_backlog, lambda: time.monotonic() > backlog_end_s[-1]) as port,
        fleet.operator("new", port) as operator,
    ):
        assert len(operator.workers()) == WORKERS


def test_an_operator_on_a_slow_link_sees_every_worker(fleet: BrokerFleet) -> None:
    def throttle() -> bool:
        time.sleep(0.2)  # The link's bandwidth: the whole replay outlasts every timeout.
        return True

    with proxy(fleet.broker.port, throttle) as port, fleet.operator(port=port) as operator:
        assert (len(operator.workers()), operator.problems) == (WORKERS, ())


def test_opening_a_fleet_fails_if_the_link_stalls_halfway(fleet: BrokerFleet) -> None:
    statuses = count()
    with (
        proxy(fleet.broker.port, lambda: next(statuses) < WORKERS / 2) as port,
        pytest.raises(BrokerError, match="timed out before it was complete"),
    ):
        fleet.operator(port=port).__enter__()


def test_a_refresh_fails_if_the_broker_hangs(fleet: BrokerFleet, operator: Fleet) -> None:
    fleet.broker.pause()
    try:
        with pytest.raises(BrokerError, match="timed out before it was complete"):
            operator.refresh()
    finally:
        fleet.broker.resume()
    operator.refresh()
