"""Broker URLs and their TLS configuration."""

import socket
import ssl
from dataclasses import dataclass, field, replace
from typing import Self
from urllib.parse import parse_qsl, unquote, urlsplit

from tars_settings.errors import BrokerError, ConfigurationError

DEFAULT_PORTS = {"mqtt": 1883, "mqtts": 8883, "ws": 80, "wss": 443, "mqtt+unix": 0}
AWS_PORT = 443
AWS_DOMAINS = (".amazonaws.com", ".amazonaws.com.cn")
"""On port 443, AWS uses ALPN to recognize MQTT clients. Traefik rejects its protocol names, hence this check."""
extra_schemes: set[str] = set()
"""Schemes added by `register_scheme`. `tars_settings.testing` adds `memory`."""


@dataclass(frozen=True)
class BrokerAddress:
    """A broker's location and credentials. `str()` and `repr()` omit the password.

    For `mqtt+unix`, *host* is the socket path. *path* is the WebSocket path. *ca*, *cert* and *key* are the file paths
    of the CA certificate, the client certificate and the client's private key.
    """

    scheme: str
    host: str
    port: int = 0
    username: str | None = None
    password: str | None = field(default=None, repr=False)
    path: str = ""
    ca: str | None = None
    cert: str | None = None
    key: str | None = None

    @property
    def is_websocket(self) -> bool:
        """Whether the connection uses WebSocket."""
        return self.scheme in ("ws", "wss")

    @property
    def is_encrypted(self) -> bool:
        """Whether the connection uses TLS."""
        return self.scheme in ("mqtts", "wss")

    @classmethod
    def parse(cls, url: str) -> Self:
        """Parse a URL such as `mqtts://user:password@broker.example:8883?ca=/etc/ca.pem`.

        Raises ConfigurationError if it is invalid. The message omits the URL, which may contain a password.
        """
        try:
            parts = urlsplit(url.strip())
            if "," in parts.netloc.rpartition("@")[2]:  # Some other clients accept a list of hosts.
                raise _invalid("specify one broker, or one DNS name for the cluster")
            port = parts.port or DEFAULT_PORTS.get(parts.scheme, 0)
        except ValueError:
            raise _invalid(
                "cannot parse the host or port. Encode / @ # ? [ % in a password as %2F %40 %23 %3F %5B %25"
            ) from None
        options = dict(parse_qsl(parts.query.replace("+", "%2B"), keep_blank_values=True))
        is_unix = parts.scheme == "mqtt+unix"
        address = cls(
            scheme=parts.scheme,
            # RFC 6874 encodes the zone of a link-local address as [fe80::1%25eth0].
            host=unquote(parts.path) if is_unix else (parts.hostname or "").replace("%25", "%"),
            port=port,
            username=None if parts.username is None else unquote(parts.username),
            password=None if parts.password is None else unquote(parts.password),
            path="" if is_unix else parts.path,
            ca=options.pop("ca", None),
            cert=options.pop("cert", None),
            key=options.pop("key", None),
        )
        files = [file for file in (address.ca, address.cert, address.key) if file is not None]
        problems = {
            f"it must start with one of {', '.join(DEFAULT_PORTS)} and ://": (
                parts.scheme not in DEFAULT_PORTS and parts.scheme not in extra_schemes
            ),
            "use three slashes before a socket path": is_unix and (parts.hostname or len(address.host) < 2),
            "Python has no Unix sockets on this system. Use mqtt://": is_unix and not hasattr(socket, "AF_UNIX"),
            "the host is missing": not address.host,
            "only WebSocket URLs can have a path": address.path not in ("", "/") and not address.is_websocket,
            "write # as %23": parts.fragment,
            "only ca=FILE, cert=FILE and key=FILE can follow the question mark": options or "" in files,
            "certificates need mqtts:// or wss://": files and not address.is_encrypted,
            "key= needs cert=": address.key and not address.cert,
        }
        for problem, applies in problems.items():
            if applies:
                raise _invalid(problem)
        return replace(address, path=(address.path or "/mqtt") if address.is_websocket else "")

    def __str__(self) -> str:
        if self.scheme == "mqtt+unix":
            return f"mqtt+unix://{self.host}"
        host = f"[{self.host}]" if ":" in self.host else self.host
        return f"{self.scheme}://{host}:{self.port}{self.path}"


def _invalid(problem: str) -> ConfigurationError:
    example = "mqtt://user:password@localhost:1883"
    return ConfigurationError(f"invalid broker URL: {problem}. Example: {example}")


def tls_context(address: BrokerAddress) -> ssl.SSLContext:
    """Create the TLS context for a broker. Raises BrokerError if a certificate cannot be loaded."""
    try:
        context = ssl.create_default_context(cafile=address.ca)
        if address.ca:
            # Python 3.13 and later would reject a CA created by following mosquitto's documentation.
            context.verify_flags &= ~ssl.VERIFY_X509_STRICT
        if address.cert:
            context.load_cert_chain(address.cert, address.key, password="")  # Never prompt for a passphrase.
        if address.port == AWS_PORT and address.host.endswith(AWS_DOMAINS) and not address.is_websocket:
            context.set_alpn_protocols(["x-amzn-mqtt-ca" if address.cert else "mqtt"])
    except OSError as error:
        files = ", ".join(file for file in (address.ca, address.cert, address.key) if file)
        raise BrokerError(f"cannot connect to {address}: {error}. Check the certificates in {files}") from error
    return context
