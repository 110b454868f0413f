"""The pair of sockets through which other threads interrupt a connection's wait."""

import os
import socket
from contextlib import suppress

from tars_settings.storage.descriptors import Descriptor


class Waker:
    """Makes `receiver` readable on request.

    It opens before the connection's socket, so it also shows whether the application has closed all descriptors since.
    """

    def __init__(self) -> None:
        self.receiver, self._sender = socket.socketpair()
        self._descriptor = Descriptor(self._sender.fileno())
        self._is_closed = False
        self.receiver.setblocking(False)
        self._sender.setblocking(False)

    def is_lost(self) -> bool:
        """Return whether the application has closed the descriptors, as it does to daemonise."""
        # On Windows, a socket is not a file descriptor.
        return os.name != "nt" and not self._is_closed and not self._descriptor.is_ours()

    def wake(self) -> None:
        """Make `receiver` readable. Thread-safe."""
        if not self.is_lost():
            # An error is harmless: either the pair is closed, or the buffer is already full of wake-ups.
            with suppress(OSError):
                self._sender.send(b"\0")

    def close(self) -> None:
        """Close both sockets, or only forget their numbers if those may be the application's by now. Idempotent."""
        is_lost = self.is_lost()
        self._is_closed = True
        for end in (self.receiver, self._sender):
            if is_lost:
                end.detach()
            else:
                end.close()
