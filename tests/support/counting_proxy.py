"""A proxy in front of a real broker that counts bytes and round trips. It counts causes and effects, not time."""

import contextlib
import socket
import threading
from collections.abc import Iterator
from dataclasses import dataclass, field
from queue import Empty, Queue

from tests.support.servers import packet, read_packet, serve

CONNECT, CONNACK, PUBLISH, SUBSCRIBE, SUBACK = 0x10, 0x20, 0x30, 0x80, 0x90
QUIET_S = 0.15
"""How long both sides must be silent before the held responses are released."""


@dataclass
class Traffic:
    """What has passed through the proxy."""

    port: int = 0
    round_trips: int = 0
    """The longest chain of requests and responses, with one more for each TCP handshake."""
    size: int = 0
    """The MQTT bytes in both directions."""
    requests: list[bytes] = field(default_factory=list)

    def reset(self) -> None:
        """Start counting from zero."""
        self.round_trips, self.size, self.requests = 0, 0, []


def _forward(client: socket.socket, broker: socket.socket, traffic: Traffic) -> None:
    """Hold the broker's packets until the link is quiet, and count each release that a new request has preceded.

    A client that waits for a response cannot proceed before the release. Unsolicited messages cost no round trip.
    """
    packets: Queue[tuple[socket.socket, int, bytes]] = Queue()

    def read(source: socket.socket) -> None:
        with contextlib.suppress(OSError, ValueError), source.makefile("rb") as stream:
            while True:
                packets.put((source, *read_packet(stream)))
        packets.put((source, 0, b""))

    for source in client, broker:
        source.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        threading.Thread(target=read, args=(source,), daemon=True).start()
    traffic.round_trips += 1
    held, has_request, unanswered = b"", False, 0
    while True:
        try:
            source, header, body = packets.get(timeout=QUIET_S)
        except Empty:
            if held and not unanswered:
                traffic.round_trips += has_request
                traffic.size += len(held)
                client.sendall(held)
                held, has_request = b"", False
            continue
        if not header:
            return
        kind = header & 0xF0
        if source is broker:
            unanswered -= kind in (CONNACK, SUBACK)
            held += packet(header, body)
            continue
        if kind in (CONNECT, PUBLISH, SUBSCRIBE):
            has_request = True
            unanswered += kind != PUBLISH
            traffic.size += len(packet(header, body))
            traffic.requests.append(body)
        broker.sendall(packet(header, body))


@contextlib.contextmanager
def count_traffic(broker_port: int) -> Iterator[Traffic]:
    """Yield the counters and the port of a proxy in front of a broker."""
    traffic = Traffic()

    def run(client: socket.socket) -> None:
        with socket.create_connection(("127.0.0.1", broker_port)) as broker:
            _forward(client, broker, traffic)

    with serve(run) as traffic.port:
        yield traffic
