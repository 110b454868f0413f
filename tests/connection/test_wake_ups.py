"""An idle connection sleeps for a sixth of the keepalive interval at a time."""

import socket

import pytest

from tests.connection.sessions import connack, connect, stop_clock
from tests.support.servers import read_packet, serve


@pytest.mark.parametrize(
    ("query", "properties", "busy_s", "expected_s"),
    [
        ("", b"", 0, [5] * 12),
        ("?keepalive=300", b"", 0, [50, 10]),
        ("?keepalive=300", b"\x13\0\x78", 0, [20] * 3),
        ("?keepalive=120", b"\x13\0\0", 0, [20] * 3),
        ("?keepalive=300", b"", 30, [20, 40]),
        ("?keepalive=300", b"", 400, [0, 50, 10]),
    ],
    ids=["default", "metered", "imposed by the broker", "disabled by the broker", "after work", "after long work"],
)
def test_the_waits_of_an_idle_minute(
    monkeypatch: pytest.MonkeyPatch, query: str, properties: bytes, busy_s: int, expected_s: list[int]
) -> None:
    clock, waits_s = stop_clock(monkeypatch), []

    def broker(client: socket.socket) -> None:
        read_packet(client.makefile("rb"))
        client.sendall(connack(properties))
        client.recv(1)

    def skip_wait(timeout_s: float) -> tuple[bool, bool, bool]:
        waits_s.append(timeout_s)
        clock.advance(timeout_s)
        return False, False, False

    with serve(broker) as port:
        connection = connect(f"mqtt://127.0.0.1:{port}{query}")
        monkeypatch.setattr(connection, "_wait", skip_wait)
        clock.advance(busy_s)
        assert connection.poll(60) == []
        connection.close()
    assert waits_s == expected_s
