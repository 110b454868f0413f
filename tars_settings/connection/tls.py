"""The TLS handshake, with the host name, the timeout and the error details that paho does not provide."""

import socket
import ssl
from typing import Any


def is_tls_refusal(error: Exception) -> bool:
    """Return whether the server refused the TLS session. The subclasses of SSLError all mean something else."""
    return type(error) is ssl.SSLError


class _Socket(ssl.SSLSocket):
    """Keeps the server's refusal, which paho discards. In TLS 1.3, it arrives only after the handshake."""

    refusal: ssl.SSLError | None = None

    def recv(self, buflen: int = 1024, flags: int = 0) -> bytes:
        try:
            return super().recv(buflen, flags)
        except ssl.SSLError as error:
            if is_tls_refusal(error):
                self.refusal = error
            raise


class Handshake:
    """Stands in for the TLS context of one paho client.

    paho would verify the IP address that it connects to, and allow the handshake only as long as the TCP connection.
    """

    check_hostname = True

    def __init__(self, context: ssl.SSLContext, host: str, timeout_s: float) -> None:
        self._context, self._host, self._timeout_s = context, host, timeout_s
        self._socket: ssl.SSLSocket | None = None

    @property
    def refusal(self) -> ssl.SSLError | None:
        """The error with which the server ended the session after the handshake, if it sent one."""
        return getattr(self._socket, "refusal", None)

    def wrap_socket(self, sock: socket.socket, **_options: Any) -> ssl.SSLSocket:
        """Return a TLS socket that has sent and verified the host name. Blocks for the handshake."""
        sock.settimeout(self._timeout_s)
        self._context.sslsocket_class = _Socket
        self._socket = self._context.wrap_socket(sock, server_hostname=self._host)
        return self._socket
