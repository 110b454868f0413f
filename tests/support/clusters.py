"""The setups of docs/run/high-availability.rst, built from the page's own configuration files."""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from typing import NamedTuple

from tars_settings.connection.address import BrokerAddress
from tars_settings.connection.mqtt import Connection
from tars_settings.connection.retained import write_retained
from tests.support.brokers import Mosquitto
from tests.support.certificates import Authority
from tests.support.other_brokers import Nats, read_example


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


@contextmanager
def bridged_mosquittos(directory: Path) -> Iterator[Cluster]:
    """Run two bridged mosquitto instances with TLS and passwords."""
    certificate, shared = Authority(directory).issue(), read_example("both.conf")
    with Mosquitto("mqtts", password="secret", certificate=certificate, options=[shared]) as two:
        second = {"two.example:8883": f"127.0.0.1:{two.port}"}
        bridge = replace_all(
            read_example("one.conf"),
            second | {"/etc/mosquitto/certs/ca.pem": certificate.ca, "username bridge": "username worker"},
        )
        with Mosquitto("mqtts", password="secret", certificate=certificate, options=[shared, bridge]) as one:
            first = {"one.example:8883": f"127.0.0.1:{one.port}", "/etc/ssl/certs/ca.pem": certificate.ca}
            yield Cluster([one, two], read_url("mosquitto.env", first | second))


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
