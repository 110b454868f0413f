"""A link to mosquitto that breaks at a chosen write. Use it as `serve(link.handle)`."""

import math
import socket
import threading
from contextlib import suppress

from tests.support.servers import packet, read_packet

RETAINED_PUBLISH = 0x33


class CutLink:
    """A proxy that is cut in place of a write."""

    def __init__(self, broker):
        self._broker = broker
        self.writes_left = math.inf
        self.recovers = False
        """Whether the client can connect again."""
        self.is_cut = False

    def handle(self, client):
        if self.is_cut and not self.recovers:
            return
        with socket.create_connection(("127.0.0.1", self._broker.port)) as broker, client.makefile("rb") as stream:
            download = threading.Thread(target=self._download, args=(broker, client), daemon=True)
            download.start()
            while True:
                header, body = read_packet(stream)
                self.writes_left -= header == RETAINED_PUBLISH
                if self.writes_left < 0 and not self.is_cut:
                    break
                broker.sendall(packet(header, body))
            broker.shutdown(socket.SHUT_WR)
            download.join()
            self.is_cut = True

    def _download(self, broker, client):
        with suppress(OSError):
            while data := broker.recv(65536):
                client.sendall(data)
