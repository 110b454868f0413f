"""A proxy in front of a real broker that counts bytes and round trips. It counts causes and effects, not time."""

import contextlib
import socket
import threading
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from queue import Empty, Queue

from tests.support.servers import packet, read_packet, serve

CONNECT, PUBLISH, SUBSCRIBE, PINGREQ, PINGRESP = 0x10, 0x30, 0x80, 0xC0, 0xD0
QUIET_S = 0.05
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


def _is_process_idle() -> bool:
    """Return whether all other threads of this process wait for an event, and none for the processor or the disk."""
    for task in Path("/proc/self/task").glob("*"):
        with contextlib.suppress(OSError):  # The thread has ended.
            state = (task / "stat").read_text().rpartition(")")[2].split()[0]
            if state != "S" and int(task.name) != threading.get_native_id():
                return False
    return True


class _Link:
    """Holds the broker's packets until the link is quiet, and counts each release that a new request has preceded.

    A client that waits for a response cannot proceed before the release. Unsolicited messages cost no round trip.
    The link is quiet only if the clients in this process are idle before and after a ping to the broker, so a busy
    machine delays a release, but never splits it.
    """

    def __init__(self, client: socket.socket, broker: socket.socket, traffic: Traffic) -> None:
        self._client, self._broker, self._traffic = client, broker, traffic
        self._packets: Queue[tuple[socket.socket, int, bytes]] = Queue()
        self._round_trips = traffic.round_trips + 1
        """This link's chain. It follows the responses that were released before the link's own handshake."""
        self._held = b""
        self._has_request = False
        self._is_pinging = False
        self._has_pinged = False
        """Whether a ping was sent after the last activity."""

    def run(self) -> None:
        """Forward packets until one side hangs up."""
        for source in self._client, self._broker:
            source.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            threading.Thread(target=self._read, args=(source,), daemon=True).start()
        while True:
            try:
                source, header, body = self._packets.get(timeout=QUIET_S)
            except Empty:
                self._release_if_quiet()
                continue
            if not header:
                return
            if source is self._client:
                self._forward_request(header, body)
            elif header == PINGRESP and self._is_pinging:
                self._is_pinging = False
            else:
                self._held += packet(header, body)
                self._has_pinged = False

    def _read(self, source: socket.socket) -> None:
        with contextlib.suppress(OSError, ValueError), source.makefile("rb") as stream:
            while True:
                self._packets.put((source, *read_packet(stream)))
        self._packets.put((source, 0, b""))

    def _forward_request(self, header: int, body: bytes) -> None:
        self._has_pinged = False
        if header & 0xF0 in (CONNECT, PUBLISH, SUBSCRIBE):
            self._has_request = True
            self._traffic.size += len(packet(header, body))
            self._traffic.requests.append(body)
        self._broker.sendall(packet(header, body))

    def _release_if_quiet(self) -> None:
        if not self._held or self._is_pinging:
            return
        if not (_is_process_idle() and self._packets.empty()):
            self._has_pinged = False
        elif not self._has_pinged:
            self._is_pinging = self._has_pinged = True
            self._broker.sendall(packet(PINGREQ, b""))
        else:
            self._round_trips += self._has_request
            self._traffic.round_trips = max(self._traffic.round_trips, self._round_trips)
            self._traffic.size += len(self._held)
            self._client.sendall(self._held)
            self._held, self._has_request, self._has_pinged = b"", False, False


@contextlib.contextmanager
def count_traffic(broker_port: int) -> Iterator[Traffic]:
    """Yield the counters and the port of a proxy in front of a broker."""
    traffic = Traffic()

    def run(client: socket.socket) -> None:
        with socket.create_connection(("127.0.0.1", broker_port)) as broker:
            _Link(client, broker, traffic).run()

    with serve(run) as traffic.port:
        yield traffic
