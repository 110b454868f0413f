"""Error messages and hints for connection failures."""

import socket
import ssl

from paho.mqtt.client import WebsocketConnectionError

NO_THREAD = (
    "the system allows no more threads, so this process does not follow pushes now. Raise the limit: pids_limit of the "
    "container, TasksMax of the systemd unit, or `ulimit -u`"
)
INCOMPLETE_READ = "the read timed out before it was complete. Try again, or check the network and the broker"


def explain(error: Exception) -> str:
    """Return the cause of a connection error, followed by a hint."""
    if isinstance(error, ssl.SSLCertVerificationError):
        return _CERTIFICATE_PROBLEMS.get(error.verify_code, f"{error.verify_message}. Check the broker's certificate")
    for kind, explanation in _NETWORK_PROBLEMS.items():
        if isinstance(error, kind):
            return explanation
    return f"{error}. Check the address"


_UNKNOWN_AUTHORITY = "an unknown authority signed the certificate. Add the authority's file to the address: ?ca=FILE"
_INCOMPLETE = "the authority's certificate lacks what this Python requires. To accept it, add its file: ?ca=FILE"
_OTHER_HOST = "the certificate is for another host name. Use that name in the address"
_CERTIFICATE_PROBLEMS = {
    9: "the certificate is not valid yet. Check the clock of this machine",
    10: "the certificate has expired. Renew it, or check the clock of this machine",
    **dict.fromkeys(range(18, 22), _UNKNOWN_AUTHORITY),
    **dict.fromkeys((62, 64), _OTHER_HOST),
    **dict.fromkeys(range(80, 94), _INCOMPLETE),
}
"""Messages by OpenSSL verification error code."""

_NETWORK_PROBLEMS: dict[type[Exception], str] = {
    socket.gaierror: "the host is not known. Check its name, and the network of this machine",
    TimeoutError: "no answer. Check host, port and firewall",
    ConnectionRefusedError: "nothing listens there. Start the broker, or correct host and port",
    FileNotFoundError: "the socket does not exist. Start the broker, or correct the path",
    WebsocketConnectionError: "the server does not accept a websocket for MQTT. Check port and path",
    IndexError: "paho-mqtt cannot read the server's answer to the websocket. Use mqtt:// or mqtts://",
    ConnectionError: "the server closed the connection. Check if this port is for this kind of connection",
    ssl.SSLError: "the server does not speak TLS, or needs a client certificate (?cert=FILE&key=FILE). Check the port",
}
