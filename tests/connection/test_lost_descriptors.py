"""An application daemonises: it closes all descriptors, and its own files and sockets then get their numbers."""

import gc
import os
import socket
import stat
from contextlib import suppress
from unittest.mock import patch

import pytest

from tars_settings import Settings, join
from tars_settings.connection import client
from tars_settings.connection.mqtt import Connection
from tars_settings.protocol.events import Disconnected
from tests.connection.sessions import connect
from tests.support.brokers import Mosquitto
from tests.support.processes import run_in_child
from tests.support.waiting import wait_until

pytestmark = pytest.mark.posix

USES = {
    "poll": lambda connection: connection.poll(0),
    "wake": lambda connection: connection.wake(),
    "publish": lambda connection: connection.publish("a", b"1"),
    "subscribe": lambda connection: connection.subscribe(["a"]),
    "close": lambda connection: connection.close(),
    "abandon": lambda connection: connection.abandon(),
}


class Api(Settings, service="api"):
    rate: int = 1


def find_sockets():
    numbers = set()
    for number in range(1024):
        with suppress(OSError):
            if stat.S_ISSOCK(os.fstat(number).st_mode):
                numbers.add(number)
    return numbers


def replace_with_sockets(numbers):
    """Give each number to a socket that has unread data. Return the other end of each, by number."""
    peers = {}
    for number in numbers:
        own, peers[number] = socket.socketpair()
        with own:
            os.dup2(own.fileno(), number)
        os.set_blocking(number, False)
        peers[number].sendall(b"request")
    return peers


def assert_untouched(peers):
    for number, peer in peers.items():
        assert os.read(number, 100) == b"request"
        os.write(number, b"response")
        assert peer.recv(100) == b"response"


@pytest.mark.parametrize("scheme", ["mqtt", "mqtts", "ws"])
def test_a_connection_neither_uses_nor_closes_the_applications_sockets(scheme):
    def daemonise():
        for name, use in USES.items():
            before = find_sockets()
            connection = connect(broker.url)
            peers = replace_with_sockets(find_sockets() - before)
            assert len(peers) == 3
            use(connection)
            if name in ("wake", "publish", "subscribe"):
                assert connection.poll(30) == [Disconnected("the application has closed its file descriptors")]
            connection.close()
            del connection
            gc.collect()
            assert_untouched(peers)

    with Mosquitto(scheme) as broker:
        run_in_child(daemonise)


def test_a_daemonised_worker_reconnects_and_applies_a_push(fleet):
    def daemonise():
        before, peers, poll = find_sockets(), {}, Connection.poll

        def replace_and_poll(connection, timeout_s):
            # A connection notices the loss between two steps, so do not race with one.
            if not peers:
                peers.update(replace_with_sockets(find_sockets() - before))
            return poll(connection, timeout_s)

        with join(Api) as live:
            assert live.wait_until_ready(30)
            with patch.object(Connection, "poll", replace_and_poll):
                live.set_problem("disk", "is full")  # This wakes the worker's thread.
                wait_until(lambda: peers)
            assert len(peers) == 3
            with fleet.operator() as operator:
                operator.push("api", {"rate": 2}, force=True, timeout_s=0)
            wait_until(lambda: live.current.rate == 2)
        gc.collect()
        assert_untouched(peers)

    run_in_child(daemonise)


@pytest.mark.parametrize("is_daemon", [False, True])
def test_only_a_daemon_delays_its_connection_after_a_fork(fleet, monkeypatch, is_daemon):
    monkeypatch.setattr(client, "DAEMON_DELAY_S", 3600)

    def fork_again():
        if is_daemon:
            os.setsid()
        run_in_child(check)

    def check():
        assert live.wait_until_ready(1 if is_daemon else 30) is not is_daemon
        live.close()

    with join(Api) as live:
        assert live.wait_until_ready(30)
        run_in_child(fork_again)
