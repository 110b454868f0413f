"""A TCP proxy on loopback that adds latency and counts round trips, bytes and segments."""

import asyncio
import socket
import struct
import time
from collections.abc import Callable
from contextlib import suppress
from threading import Thread

MAX_SEGMENT_BYTES = 1460
CLOSING_SEGMENTS = 4
TCP_INFO_SEGMENTS = struct.Struct("136xII")
"""`tcpi_segs_out` and `tcpi_segs_in` of Linux's `struct tcp_info`."""


class Proxy:
    """Forwards connections on `port` to *target_port*. It runs until the process exits."""

    def __init__(self, target_port: int, round_trip_s: float = 0.0) -> None:
        self.bytes = 0
        """The TCP payload in both directions."""
        self.round_trips = 0
        """The longest chain of requests and responses that reached a client, including the TCP handshake."""
        self.active_s = 0.0
        """The monotonic time of the latest data."""
        self.connections = 0
        self._requests = 0
        self._dropped_segments = 0
        self._target_port, self._round_trip_s = target_port, round_trip_s
        listener = socket.create_server(("127.0.0.1", 0))
        listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, MAX_SEGMENT_BYTES)
        self.port = listener.getsockname()[1]
        Thread(target=asyncio.run, args=[self._listen(listener)], daemon=True).start()

    def segments(self) -> int:
        """Return the TCP segments of the dropped client connections and of the latest, which must be open.

        Includes handshakes and bare ACKs.
        """
        info = self._client_socket.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, TCP_INFO_SEGMENTS.size)
        return self._dropped_segments + sum(TCP_INFO_SEGMENTS.unpack(info))

    def drop(self) -> None:
        """End the latest connection as a failing link would, so that the broker publishes the client's will."""
        self._dropped_segments = self.segments() + CLOSING_SEGMENTS
        self._client_socket.shutdown(socket.SHUT_RDWR)

    def wait_until_quiet(self, quiet_s: float) -> None:
        """Block until no data has arrived for *quiet_s*."""
        while (remaining_s := self.active_s + quiet_s - time.monotonic()) > 0:
            time.sleep(remaining_s)

    async def _listen(self, listener: socket.socket) -> None:
        await (await asyncio.start_server(self._serve, sock=listener)).serve_forever()

    async def _serve(self, client: asyncio.StreamReader, to_client: asyncio.StreamWriter) -> None:
        self._client_socket = to_client.get_extra_info("socket")
        self._client_socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.connections += 1
        handshake = self.round_trips + 1
        await asyncio.sleep(self._round_trip_s)
        self.round_trips = max(self.round_trips, handshake)
        server, to_server = await asyncio.open_connection("127.0.0.1", self._target_port)

        def deliver_request(data: bytes, depth: int) -> None:
            self._requests = max(self._requests, depth)
            to_server.write(data)

        def deliver_response(data: bytes, depth: int) -> None:
            if not (client.at_eof() or client.exception()):  # A client that has left did not wait for this.
                self.round_trips = max(self.round_trips, depth)
                to_client.write(data)

        def response_depth() -> int:
            # Without an immediate ACK, Nagle's algorithm in the server would hold back its next packet for 40 ms.
            to_server.get_extra_info("socket").setsockopt(socket.IPPROTO_TCP, socket.TCP_QUICKACK, 1)
            return self._requests

        await asyncio.gather(
            self._forward(client, to_server, lambda: self.round_trips + 1, deliver_request),
            self._forward(server, to_client, response_depth, deliver_response),
        )

    async def _forward(
        self,
        reader: asyncio.StreamReader,
        writer: asyncio.StreamWriter,
        depth: Callable[[], int],
        deliver: Callable[[bytes, int], None],
    ) -> None:
        with suppress(OSError):
            while data := await reader.read(1 << 18):
                self.bytes += len(data)
                self.active_s = time.monotonic()
                asyncio.get_running_loop().call_later(self._round_trip_s / 2, deliver, data, depth())
        asyncio.get_running_loop().call_later(self._round_trip_s / 2, writer.close)
