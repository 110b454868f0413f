"""Proxies that make a mosquitto behave like one node of a cluster."""

import contextlib
import socket
import threading
from collections.abc import Iterator
from dataclasses import dataclass, field

from tests.support.brokers import Mosquitto
from tests.support.servers import packet, read_packet, serve

CONNECT, CONNACK, PUBLISH, SUBSCRIBE, SUBACK, RETAIN = 0x10, 0x20, 0x30, 0x80, 0x90, 1


@dataclass
class Node:
    """Forwards everything until `freeze`. Live messages are always forwarded."""

    broker: Mosquitto
    port: int = 0
    has_mqtt_5: bool = False
    """If false, the node accepts only MQTT 3.1.1, as NATS does."""
    shares_retained: bool = True
    """If false, the node returns only the retained messages that were published through it, as RabbitMQ does."""
    is_hung: bool = False
    """If true, the node drops everything that clients send."""
    denied: bytes = b""
    """Part of a topic. Reading or writing it closes the connection, without a reason."""
    outdated: dict[str, bytes] = field(default_factory=dict)
    """Payloads that the node returns in place of the retained ones, as a bridged broker can after a partition."""
    missed: set[str] = field(default_factory=set)
    """Topics whose retained messages the node lacks, as a NATS node can when it resumes after a hang."""
    sent: list[tuple[int, bytes]] = field(default_factory=list)
    """The header and the body of each packet from a client."""
    _frozen: dict[str, bytes] | None = None
    _own_topics: set[str] = field(default_factory=set)

    def freeze(self) -> None:
        """Keep returning today's retained messages, as a NATS node does after another node has died."""
        self._frozen = self.broker.retained()

    def run(self, client: socket.socket) -> None:
        """Serve one client."""
        with socket.create_connection(("127.0.0.1", self.broker.port)) as broker, client.makefile("rb") as stream:
            header, body = read_packet(stream)
            if body[6] == 5 and not self.has_mqtt_5:
                client.sendall(packet(CONNACK, b"\0\1"))
                return
            properties = b"\0" if body[6] == 5 else b""
            thread = threading.Thread(target=self._forward_to_client, args=(broker, client, properties), daemon=True)
            thread.start()
            try:
                while header == CONNECT or not (self.denied and self.denied in body):
                    self.sent.append((header, body))
                    if header & 0xF0 == PUBLISH:
                        self._own_topics.add(_topic(body))
                    if not self.is_hung:
                        broker.sendall(packet(header, body))
                    header, body = read_packet(stream)
            finally:
                broker.shutdown(socket.SHUT_WR)
                thread.join()

    def _forward_to_client(self, broker: socket.socket, client: socket.socket, properties: bytes) -> None:
        with contextlib.suppress(OSError), broker.makefile("rb") as stream:
            while True:
                header, body = read_packet(stream)
                if header == PUBLISH | RETAIN:
                    topic = _topic(body)
                    if not (self.shares_retained or topic in self._own_topics):
                        continue
                    if topic in self.missed:
                        continue
                    if topic in self.outdated:
                        body = body[: 2 + len(topic)] + properties + self.outdated[topic]
                    elif self._frozen is not None:
                        if topic not in self._frozen:
                            continue
                        body = body[: 2 + len(topic)] + properties + self._frozen[topic]
                client.sendall(packet(header, body))
        with contextlib.suppress(OSError):
            client.shutdown(socket.SHUT_RDWR)


@contextlib.contextmanager
def cluster(broker: Mosquitto, size: int = 2) -> Iterator[list[Node]]:
    """Yield nodes that share one broker."""
    with contextlib.ExitStack() as stack:
        nodes = [Node(broker) for _ in range(size)]
        for node in nodes:
            node.port = stack.enter_context(serve(node.run))
        yield nodes


def url_of(*ports: int) -> str:
    """Return the broker URL that lists these loopback ports."""
    return "mqtt://" + ",".join(f"127.0.0.1:{port}" for port in ports)


def _topic(body: bytes) -> str:
    return body[2 : 2 + int.from_bytes(body[:2])].decode()
