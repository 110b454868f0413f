"""A proxy in front of a real broker that delays packets. It loses none, and keeps their order."""

import contextlib
import socket
import threading
import time
from collections.abc import Iterator
from queue import Queue
from typing import NamedTuple

from tests.support.servers import packet, read_packet, serve

PUBLISH, SUBSCRIBE = 0x30, 0x80
STALL_S = 1.2
"""Longer than the timeout of a query."""


class Link(NamedTuple):
    """How the network treats each connection."""

    round_trip_s: float = 0.0
    stalls_at: int | None = None
    """A type of packet. The client's first packet of this type is held for `STALL_S`, and later ones wait behind it."""


@contextlib.contextmanager
def open_proxy(broker_port: int, link: Link) -> Iterator[int]:
    """Yield the loopback port of a proxy in front of a broker."""

    def forward(client: socket.socket) -> None:
        with socket.create_connection(("127.0.0.1", broker_port)) as broker:
            broker.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            requests = threading.Thread(target=_forward, args=(client, broker, link), daemon=True)
            requests.start()
            _forward(broker, client, link._replace(stalls_at=None))
            requests.join()

    with serve(forward) as port:
        yield port


class _Packet(NamedTuple):
    data: bytes
    due_s: float


def _forward(source: socket.socket, target: socket.socket, link: Link) -> None:
    """Forward packets in one direction, until *source* hangs up and all its packets have arrived."""
    in_flight: Queue[_Packet | None] = Queue()
    threading.Thread(target=_receive, args=(source, link, in_flight), daemon=True).start()
    with contextlib.suppress(OSError):
        while next_packet := in_flight.get():
            time.sleep(max(0.0, next_packet.due_s - time.monotonic()))
            target.sendall(next_packet.data)
        target.shutdown(socket.SHUT_WR)


def _receive(source: socket.socket, link: Link, in_flight: Queue[_Packet | None]) -> None:
    has_stalled = False
    with contextlib.suppress(OSError, ValueError), source.makefile("rb") as stream:
        while True:
            header, body = read_packet(stream)
            delay_s = link.round_trip_s / 2
            if header & 0xF0 == link.stalls_at and not has_stalled:
                has_stalled = True
                delay_s += STALL_S
            in_flight.put(_Packet(packet(header, body), time.monotonic() + delay_s))
    in_flight.put(None)
