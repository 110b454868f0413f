"""The TLS and WebSocket layers of paho's socket.

paho is given a server's IP address, so these adapters put the host name back where the server expects it.
"""

import socket
import ssl
from functools import cache
from typing import Any

from tars_settings.connection.address import DEFAULT_PORTS, BrokerAddress, format_host
from tars_settings.errors import BrokerError

AWS_PORT = 443
AWS_DOMAINS = (".amazonaws.com", ".amazonaws.com.cn")
"""On port 443, AWS needs an ALPN protocol name to recognize MQTT clients.

Traefik rejects those names, so they are sent only to hosts in these domains.
"""


def is_tls_refusal(error: Exception) -> bool:
    """Return whether the server refused the TLS session. The subclasses of SSLError all mean something else."""
    return type(error) is ssl.SSLError


@cache
def _with_refusal(socket_class: type[ssl.SSLSocket]) -> type[ssl.SSLSocket]:
    """Return a subclass that records the server's TLS refusal, which paho discards.

    In TLS 1.3, a refusal arrives only after the handshake, so it is raised by `recv`.
    """

    class Socket(socket_class):  # type: ignore[misc, valid-type]
        refusal: ssl.SSLError | None = None

        def recv(self, buflen: int = 1024, flags: int = 0) -> Any:
            try:
                return super().recv(buflen, flags)
            except ssl.SSLError as error:
                if is_tls_refusal(error):
                    self.refusal = error
                raise

    return Socket


class Handshake:
    """Stands in for the TLS context of one paho client.

    With a plain context, paho would check the certificate against the IP address instead of the host name, and would
    give the handshake only the timeout of the TCP connect.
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
        # Use a socket subclass that records why the broker refused TLS. Derive it from the context's own socket class,
        # because gevent may have replaced `ssl.SSLSocket` with a class that this context cannot create.
        socket_class: type = type(self._context).sslsocket_class
        self._context.sslsocket_class = _with_refusal(socket_class)
        self._socket = self._context.wrap_socket(sock, server_hostname=self._host)
        return self._socket


def websocket_headers(address: BrokerAddress, headers: dict[str, str]) -> dict[str, str]:
    """Return paho's handshake *headers* with the host name in place of the IP address."""
    host = format_host(address.host, address.port)
    if address.port == DEFAULT_PORTS[address.scheme]:
        host = host.rpartition(":")[0]
    return headers | {"Host": host, "Origin": f"{'https' if address.is_encrypted else 'http'}://{host}"}


def tls_context(address: BrokerAddress) -> ssl.SSLContext:
    """Create the TLS context for a broker. Raises BrokerError if a certificate cannot be loaded."""
    try:
        context = ssl.create_default_context(cafile=address.ca)
        if address.ca:
            # Python's strict default rejects a CA that was created by following mosquitto's documentation.
            context.verify_flags &= ~ssl.VERIFY_X509_STRICT
        if address.cert:
            # With an empty password, an encrypted key fails to load instead of prompting for its passphrase.
            context.load_cert_chain(address.cert, address.key, password="")
        if address.port == AWS_PORT and address.host.endswith(AWS_DOMAINS) and not address.is_websocket:
            context.set_alpn_protocols(["x-amzn-mqtt-ca" if address.cert else "mqtt"])
    except OSError as error:
        files = ", ".join(file for file in (address.ca, address.cert, address.key) if file)
        raise BrokerError(f"cannot connect to {address}: {error}. Check the certificates in {files}") from error
    return context
