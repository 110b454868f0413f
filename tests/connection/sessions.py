"""Opening an MQTT session in a test, and letting its timeouts elapse without real time."""

import time
from collections.abc import Callable
from types import SimpleNamespace

import pytest

from tars_settings.connection import mqtt
from tars_settings.connection.address import BrokerAddress
from tars_settings.connection.mqtt import Connection
from tars_settings.protocol.events import Connected, Publish
from tars_settings.testing.clock import FakeClock
from tests.support.servers import packet


def connack(properties: bytes) -> bytes:
    """Return the answer of a broker that accepts a session of MQTT 5, with some properties."""
    return packet(0x20, bytes([0, 0, len(properties)]) + properties)


def connect(url: str, will: Publish | None = None) -> Connection:
    """Return an open session whose `Connected` event has been read."""
    connection = Connection(BrokerAddress.parse(url), f"test-{time.monotonic_ns()}", will)
    connection.open(timeout_s=60)
    assert connection.poll(30) == [Connected()]
    return connection


def stop_clock(monkeypatch: pytest.MonkeyPatch) -> FakeClock:
    """Stop the clock of all sessions, so that a timeout elapses only if the test advances the result."""
    clock = FakeClock(stopped_at=1000)
    monkeypatch.setattr(mqtt, "time", SimpleNamespace(monotonic=clock.monotonic))
    return clock


def skip_waits(monkeypatch: pytest.MonkeyPatch, is_ignored: Callable[[Connection], bool]) -> FakeClock:
    """Stop the clock of all sessions, and advance it in place of each wait of a session that the server ignores."""
    clock, wait = stop_clock(monkeypatch), Connection._wait

    def wait_or_skip(connection: Connection, timeout_s: float) -> tuple[bool, bool, bool]:
        if not is_ignored(connection):
            return wait(connection, timeout_s)
        ready = wait(connection, 0)
        if not any(ready):
            clock.advance(timeout_s)
        return ready

    monkeypatch.setattr(Connection, "_wait", wait_or_skip)
    return clock
