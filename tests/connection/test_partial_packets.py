"""On a slow link, a packet is sent or received in parts, and other packets come up in between."""

import base64
import hashlib
import io
import random
import socket
import threading
from collections.abc import Iterator
from contextlib import closing
from http.client import parse_headers
from itertools import cycle
from typing import BinaryIO
from unittest.mock import patch

from tars_settings.connection import paho_compat
from tars_settings.connection.mqtt import Connection
from tars_settings.protocol.events import Event, Received
from tests.connection.sessions import connack, connect
from tests.support.servers import packet, read_packet, serve
from tests.support.waiting import wait_until

WEBSOCKET_GUID = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11"  # RFC 6455


def accept_websocket(client: socket.socket, stream: BinaryIO) -> None:
    stream.readline()
    key = parse_headers(stream)["Sec-WebSocket-Key"]
    proof = base64.b64encode(hashlib.sha1((key + WEBSOCKET_GUID).encode()).digest())
    client.sendall(b"HTTP/1.1 101 OK\r\nConnection: Upgrade\r\nSec-WebSocket-Accept: %s\r\n\r\n" % proof)


def read_frames(stream: BinaryIO) -> Iterator[bytes]:
    """Yield the content of each WebSocket frame that a client sends."""
    while header := stream.read(2):
        size = header[1] & 127
        if size >= 126:
            size = int.from_bytes(stream.read(2 if size == 126 else 8))
        mask = stream.read(4)
        yield bytes(byte ^ key for byte, key in zip(stream.read(size), cycle(mask)))


def poll_until_received(connection: Connection) -> list[Event]:
    events: list[Event] = []
    wait_until(lambda: events.extend(connection.poll(0.01)) or events)
    return events


def test_a_websocket_sends_messages_that_do_not_fit_its_send_buffer() -> None:
    payloads = [random.Random(seed).randbytes(400_000) for seed in range(3)]
    may_read = threading.Event()
    received: list[bytes] = []

    def handle(client: socket.socket) -> None:
        with client.makefile("rb") as stream:
            accept_websocket(client, stream)
            frames = read_frames(stream)
            next(frames)
            client.sendall(packet(0x82, connack(b"")))  # A short frame has the layout of an MQTT packet.
            may_read.wait(30)
            for frame in frames:
                header, body = read_packet(io.BytesIO(frame))
                if header == 0x30:
                    received.append(body.removeprefix(b"\0\1t\0"))
                if len(received) == len(payloads):
                    client.sendall(packet(0x82, packet(0x30, b"\0\4done\0")))

    with serve(handle) as port, closing(connect(f"ws://127.0.0.1:{port}")) as connection:
        connection._socket._socket.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 65536)
        for payload in payloads:
            connection.publish("t", payload, retain=False)
        may_read.set()
        assert poll_until_received(connection) == [Received("done", b"", False)]
        assert received == payloads


def test_a_websocket_ping_gets_a_masked_pong() -> None:
    pongs: list[bytes] = []

    def handle(client: socket.socket) -> None:
        with client.makefile("rb") as stream:
            accept_websocket(client, stream)
            next(read_frames(stream))
            client.sendall(packet(0x82, connack(b"")) + packet(0x89, b"ping"))
            pongs.append(stream.read1(10))
            stream.read()

    with serve(handle) as port, closing(connect(f"ws://127.0.0.1:{port}")) as connection:
        wait_until(lambda: connection.poll(0.01) or pongs)
    (pong,) = pongs
    assert pong[:2] == bytes([0x8A, 0x80 | len(b"ping")])
    assert list(read_frames(io.BytesIO(pong))) == [b"ping"]


def test_paho_sends_through_the_private_method_that_we_override() -> None:
    def handle(client: socket.socket) -> None:
        with client.makefile("rb") as stream:
            read_packet(stream)
            client.sendall(connack(b""))
            stream.read()

    client_class = paho_compat._ResumingClient
    with (
        patch.object(client_class, "_sock_send", autospec=True, side_effect=client_class._sock_send) as send,
        serve(handle) as port,
        closing(connect(f"mqtt://127.0.0.1:{port}")) as connection,
    ):
        connection.publish("t", b"payload", retain=False)
        assert send.call_args.args[1].endswith(b"payload")


def test_publishing_does_not_disturb_a_half_read_message() -> None:
    incoming = packet(0x30, b"\0\1t\0" + b"x" * 100)

    def handle(client: socket.socket) -> None:
        with client.makefile("rb") as stream:
            read_packet(stream)
            client.sendall(connack(b""))
            read_packet(stream)
            client.sendall(incoming[:50])
            read_packet(stream)
            client.sendall(incoming[50:])
            stream.read()

    with serve(handle) as port, closing(connect(f"mqtt://127.0.0.1:{port}")) as connection:
        connection.publish("request", b"", retain=False)
        wait_until(lambda: connection.poll(0.01) or connection._client._in_packet["packet"])
        connection.publish("response", b"", retain=False)
        assert poll_until_received(connection) == [Received("t", b"x" * 100, False)]
