"""Fake servers for tests, and MQTT packets as bytes."""

import contextlib
import select
import socket
import socketserver
import threading
from collections.abc import Callable, Iterator
from typing import BinaryIO


@contextlib.contextmanager
def serve(handle: Callable[[socket.socket], None]) -> Iterator[int]:
    """Yield the loopback port of a server that calls *handle* for each connection, in a new thread."""

    class Handler(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            with contextlib.suppress(OSError):
                self.request.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                handle(self.request)

    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Handler) as server:
        server.daemon_threads = True
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        try:
            yield server.server_address[1]
        finally:
            server.shutdown()


@contextlib.contextmanager
def refuse_mqtt_5(broker_port: int) -> Iterator[int]:
    """Yield the port of a proxy in front of a broker. Like old brokers, it accepts only MQTT 3.1.1."""

    def forward(client: socket.socket) -> None:
        connect = client.recv(65536)
        if connect[connect.index(b"MQTT") + 4] == 5:
            client.sendall(packet(0x20, b"\0\1"))
        else:
            forward_to_broker(client, broker_port, connect)

    with serve(forward) as port:
        yield port


@contextlib.contextmanager
def ignore_wildcards(broker_port: int) -> Iterator[int]:
    """Yield the port of a proxy in front of a broker. Like RabbitMQ, it finds no stored messages for wildcards."""
    with serve(lambda client: forward_to_broker(client, broker_port, replace=(b"/config/+/", b"/config/-/"))) as port:
        yield port


@contextlib.contextmanager
def lose_messages(broker_port: int, loses_next: threading.Event) -> Iterator[int]:
    """Yield the port of a proxy in front of a broker. If *loses_next* is set, it loses the next message to a client."""
    with serve(lambda client: forward_to_broker(client, broker_port, loses_next=loses_next)) as port:
        yield port


def forward_to_broker(
    client: socket.socket,
    broker_port: int,
    first: bytes = b"",
    replace: tuple[bytes, bytes] = (b"", b""),
    loses_next: threading.Event | None = None,
) -> None:
    """Forward everything between a client and a broker until one of them hangs up."""
    with socket.create_connection(("127.0.0.1", broker_port)) as broker:
        broker.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        broker.sendall(first)
        targets = {client: broker, broker: client}
        while True:
            for source in select.select(list(targets), [], [])[0]:
                data = source.recv(65536)
                if not data:
                    return
                if source is broker and loses_next and loses_next.is_set():
                    loses_next.clear()
                    continue
                targets[source].sendall(data.replace(*replace) if source is client and replace[0] else data)


def packet(header: int, body: bytes) -> bytes:
    """Return an MQTT packet."""
    size, length = len(body), b""
    while size > 127:
        length += bytes([size & 127 | 128])
        size >>= 7
    return bytes([header]) + length + bytes([size]) + body


def read_packet(stream: BinaryIO) -> tuple[int, bytes]:
    """Return the header byte and the body of the next MQTT packet. Raises ConnectionError at the end of the stream."""
    header, size, shift = stream.read(1), 0, 0
    while length := stream.read(1):
        size |= (length[0] & 127) << shift
        shift += 7
        if length[0] < 128:
            return header[0], stream.read(size)
    raise ConnectionError("the connection was closed")
