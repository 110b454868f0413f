"""A proxy in front of a real broker, with the documented limits of brokers that the tests cannot run.

The comments name the broker whose page states the rule. `docs/reference/brokers.rst` has the addresses of these pages.
"""

import contextlib
import socket
import threading
import time
from collections.abc import Iterator
from dataclasses import dataclass
from queue import Queue
from typing import Any

from tests.support.servers import packet, read_packet, serve

PUBLISH, PUBACK, SUBSCRIBE, SUBACK, DISCONNECT = 0x30, 0x40, 0x80, 0x90, 0xE0
DO_NOT_SEND_RETAINED = 0x20
RECEIVE_MAXIMUM_EXCEEDED, RATE_TOO_HIGH, QUOTA_EXCEEDED = 0x93, 0x96, 0x97


@dataclass
class LimitedSession:
    """A connection of an MQTT 5 client that passes through a proxy. Without options, nothing is limited."""

    client: socket.socket
    broker: socket.socket
    unconfirmed: int = 65_535
    """The messages that the client may send before the first one is confirmed. More end the session (HiveMQ: 10)."""
    subscriptions: int = 65_535
    """The topics to which the client may subscribe. Others are denied (EMQX Serverless: 10, AWS and Azure: 50)."""
    subscribes_per_s: int = 65_535
    """More requests end the session (Azure: 5)."""
    second_s: float = 1.0
    """The real length of that second. A longer one makes even a slow client exceed the rate."""
    hides_retained: bool = False
    """Whether a subscription with a wildcard finds no stored messages (RabbitMQ)."""
    denied: str = ""
    """Part of a topic. Reading or writing it closes the connection, without a reason (RabbitMQ)."""
    unreadable: str = ""
    """Part of a topic. A subscription to it is denied."""
    delay_s: float = 0.0
    """The time that a packet to the client takes."""
    late_s: float = 0.0
    """How much longer messages take, except the trust document: only each topic has an order (AWS, Azure)."""

    def __post_init__(self) -> None:
        self._topics: set[bytes] = set()
        self._subscribes: list[float] = []
        self._answers: dict[bytes, list[bool]] = {}
        self._number_unconfirmed = 0
        self._in_time: Queue[tuple[float, bytes]] = Queue()
        self._late: Queue[tuple[float, bytes]] = Queue()
        self._is_sending = threading.Lock()

    def run(self) -> None:
        """Forward packets until one side hangs up or the client exceeds a limit."""
        threading.Thread(target=self._forward_to_client, daemon=True).start()
        for queue in self._in_time, self._late:
            threading.Thread(target=self._send, args=(queue,), daemon=True).start()
        with self.client.makefile("rb") as stream:
            while True:
                header, body = read_packet(stream)
                kind = header & 0xF0
                if kind in (PUBLISH, SUBSCRIBE) and self.denied and self.denied.encode() in body:
                    return
                if kind == PUBLISH and header & 6:
                    self._number_unconfirmed += 1
                    if self._number_unconfirmed > self.unconfirmed:
                        self._end(RECEIVE_MAXIMUM_EXCEEDED)
                        return
                if kind == SUBSCRIBE:
                    now_s = time.monotonic()
                    self._subscribes = [s for s in self._subscribes if s > now_s - self.second_s] + [now_s]
                    if len(self._subscribes) > self.subscribes_per_s:
                        self._end(RATE_TOO_HIGH)
                        return
                    body = self._limit_subscriptions(body)
                self.broker.sendall(packet(header, body))

    def _end(self, reason: int) -> None:
        self.client.sendall(packet(DISCONNECT, bytes([reason, 0])))

    def _limit_subscriptions(self, body: bytes) -> bytes:
        """Replace the topics above the limit by one that nobody uses, and remember them for the answer."""
        packet_id, position, result = body[:2], 3, body[:3]
        self._answers[packet_id] = []
        while position < len(body):
            end = position + 2 + int.from_bytes(body[position : position + 2])
            topic = body[position:end]
            is_allowed = topic in self._topics or len(self._topics) < self.subscriptions
            if self.unreadable and self.unreadable.encode() in topic:
                is_allowed = False
            if is_allowed:
                self._topics.add(topic)
            self._answers[packet_id].append(is_allowed)
            options = body[end] | (DO_NOT_SEND_RETAINED if self.hides_retained and b"+" in topic else 0)
            result += (topic if is_allowed else b"\0\6denied") + bytes([options])
            position = end + 1
        return result

    def _forward_to_client(self) -> None:
        with contextlib.suppress(OSError, ValueError), self.broker.makefile("rb") as stream:
            while True:
                header, body = read_packet(stream)
                if header & 0xF0 == PUBACK:
                    self._number_unconfirmed -= 1
                if header == SUBACK:
                    is_allowed = self._answers.pop(body[:2])
                    codes = zip(body[-len(is_allowed) :], is_allowed, strict=True)
                    body = body[: -len(is_allowed)] + bytes(code if ok else QUOTA_EXCEEDED for code, ok in codes)
                is_late = self.late_s and header & 0xF0 == PUBLISH and b"/_trust" not in body
                due_s = time.monotonic() + self.delay_s + (self.late_s if is_late else 0)
                (self._late if is_late else self._in_time).put((due_s, packet(header, body)))
        for queue in self._in_time, self._late:
            queue.put((0, b""))

    def _send(self, queue: Queue[tuple[float, bytes]]) -> None:
        with contextlib.suppress(OSError):
            while (message := queue.get())[1]:
                due_s, data = message
                time.sleep(max(0, due_s - time.monotonic()))
                with self._is_sending:
                    self.client.sendall(data)


@contextlib.contextmanager
def limit(broker_port: int, **limits: Any) -> Iterator[int]:
    """Yield the port of a proxy in front of a broker. *limits* are the options of `LimitedSession`."""

    def run(client: socket.socket) -> None:
        with socket.create_connection(("127.0.0.1", broker_port)) as broker:
            broker.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            LimitedSession(client, broker, **limits).run()

    with serve(run) as port:
        yield port
