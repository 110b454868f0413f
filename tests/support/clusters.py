"""The mosquitto pair and the NATS cluster, built from the configuration files in the manual."""

import socket
import threading
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, closing, contextmanager, nullcontext, suppress
from pathlib import Path
from typing import NamedTuple

from tars_settings.connection.address import BrokerAddress
from tars_settings.connection.mqtt import Connection
from tars_settings.connection.retained import write_retained
from tests.support.brokers import Mosquitto
from tests.support.certificates import Authority, Certificate
from tests.support.other_brokers import Nats, read_example
from tests.support.port_ranges import free_port


class Cluster(NamedTuple):
    """Running brokers, and the page's URL for them."""

    nodes: Sequence[Mosquitto | Nats]
    url: str

    def url_from(self, first: int) -> str:
        """Return the URL with the server list rotated, as for a client that cannot reach the earlier servers."""
        servers = [f"127.0.0.1:{node.port}" for node in self.nodes]
        return replace_all(self.url, {",".join(servers): ",".join(servers[first:] + servers[:first])})

    def publish(self, topic: str, payload: bytes) -> None:
        """Retain a message on the first node."""
        with closing(Connection(BrokerAddress.parse(self.nodes[0].url), "test")) as connection:
            connection.open(30)
            write_retained(connection, topic, payload)


class Link:
    """The network between two brokers: a TCP proxy that a test can cut."""

    def __init__(self) -> None:
        self.port = free_port()
        self._sockets: list[socket.socket] = []

    @contextmanager
    def forward_to(self, port: int) -> Iterator[int]:
        """Run the proxy, and yield its port."""
        self._target_port = port
        self.repair()
        try:
            yield self.port
        finally:
            self.cut()

    def cut(self) -> None:
        """Close all connections, and refuse new ones until `repair()`."""
        # To accept and then close would interrupt TLS handshakes, which can hang mosquitto 2.0.11.
        _shut_down(self._listener)
        self._acceptor.join()
        self._listener.close()
        while self._sockets:
            with self._sockets.pop() as end:
                _shut_down(end)

    def repair(self) -> None:
        """Accept connections."""
        self._listener = socket.create_server(("127.0.0.1", self.port))
        self._acceptor = threading.Thread(target=self._accept, daemon=True)
        self._acceptor.start()

    def _accept(self) -> None:
        while True:
            try:
                near, _ = self._listener.accept()
            except OSError:  # The link is cut.
                return
            try:
                far = socket.create_connection(("127.0.0.1", self._target_port))
            except OSError:  # The broker is down.
                near.close()
                continue
            self._sockets += [near, far]
            threading.Thread(target=_copy, args=(near, far), daemon=True).start()
            threading.Thread(target=_copy, args=(far, near), daemon=True).start()


def _shut_down(end: socket.socket) -> None:
    """Unlike `close`, this also affects the copies of a socket that forked workers have inherited."""
    with suppress(OSError):
        end.shutdown(socket.SHUT_RDWR)


def _copy(source: socket.socket, sink: socket.socket) -> None:
    with suppress(OSError):
        while data := source.recv(65536):
            sink.sendall(data)
    _shut_down(sink)


def secure_mosquitto(certificate: Certificate) -> Mosquitto:
    """Return a persistent mosquitto with TLS and a password, which is where the page's procedure starts."""
    return Mosquitto("mqtts", password="secret", certificate=certificate)


@contextmanager
def bridged_mosquittos(directory: Path, link: Link | None = None) -> Iterator[Cluster]:
    """Run two bridged mosquitto instances with TLS and passwords. With a *link*, the bridge runs through it."""
    with secure_mosquitto(Authority(directory).issue()) as one, add_standby(one, link) as cluster:
        yield cluster


@contextmanager
def add_standby(one: Mosquitto, link: Link | None = None) -> Iterator[Cluster]:
    """Bridge a running broker to a new one, as the page describes. This restarts the broker."""
    shared = read_example("both.conf")
    with (
        Mosquitto("mqtts", password="secret", certificate=one.certificate, options=[shared]) as two,
        link.forward_to(two.port) if link else nullcontext(two.port) as bridge_port,
    ):
        replacements = {
            "two.example:8883": f"127.0.0.1:{bridge_port}",
            "/etc/mosquitto/certs/ca.pem": one.certificate.ca,
            "username bridge": "username worker",
        }
        with (one.directory / "mosquitto.conf").open("a") as config:
            config.write(shared + replace_all(read_example("one.conf"), replacements))
        one.restart()
        yield Cluster([one, two], read_url("mosquitto.env", pair_replacements(one, two)))


def pair_replacements(one: Mosquitto, two: Mosquitto) -> dict[str, object]:
    """Return what turns a URL of the page into one for these brokers, in this order."""
    return {
        "one.example:8883": f"127.0.0.1:{one.port}",
        "two.example:8883": f"127.0.0.1:{two.port}",
        "/etc/ssl/certs/ca.pem": one.certificate.ca,
    }


@contextmanager
def nats_cluster() -> Iterator[Cluster]:
    """Run three NATS nodes."""
    with ExitStack() as stack:
        nodes = [Nats() for _ in range(3)]
        for node in nodes:
            node.nodes = nodes
            stack.push(node)
            node.launch()
        for node in nodes:
            node.wait_until_ready()
        servers = {f"nats-{number}:1883": f"127.0.0.1:{node.port}" for number, node in enumerate(nodes, 1)}
        yield Cluster(nodes, read_url("nats.env", servers))


def read_url(name: str, replacements: Mapping[str, object]) -> str:
    """Return the broker URL from an environment file of the page."""
    return replace_all(read_example(name).split('"')[1], replacements)


def replace_all(text: str, replacements: Mapping[str, object]) -> str:
    """Return *text* with the replacements. Each must occur, so that a test cannot reach a host of the example."""
    for old, new in replacements.items():
        assert old in text, f"{old} is not in {text}"
        text = text.replace(old, str(new))
    return text
