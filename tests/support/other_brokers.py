"""Other brokers than mosquitto, each in a process of its own on loopback."""

import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import Mapping, Sequence
from contextlib import closing
from pathlib import Path
from typing import Self

from tars_settings.connection.address import BrokerAddress
from tars_settings.connection.mqtt import Connection
from tars_settings.errors import BrokerError
from tests.docs.reader import DOCS, read_file
from tests.support.port_ranges import free_port
from tests.support.waiting import wait_until

START_TIMEOUT_S = 90.0


def read_example(name: str) -> str:
    """Return a configuration file from the documentation."""
    example = DOCS / "examples" / name
    return example.read_text("utf-8") if name.startswith("nats") else read_file("run/high-availability.rst", name)


class Server:
    """A broker with a directory for its files."""

    def __init__(self, host: str = "127.0.0.1", port: int = 0) -> None:
        self.host = host
        self.port = port or free_port()
        self.url = f"mqtt://{host}:{self.port}"
        self._files = tempfile.TemporaryDirectory(prefix="broker-", ignore_cleanup_errors=True)
        self.directory = Path(self._files.name)
        self._process: subprocess.Popen[bytes] | None = None

    def command(self) -> Sequence[str | Path]:
        """Write the configuration, and return the command that starts the broker."""
        raise NotImplementedError

    def environment(self) -> Mapping[str, str]:
        """Return variables for the broker."""
        return {}

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()
        self._files.cleanup()

    def start(self) -> None:
        """Start the broker, and return when it accepts clients."""
        self.launch()
        self.wait_until_ready()

    def launch(self) -> None:
        """Start the broker, and return at once."""
        with (self.directory / "log").open("wb") as log:
            self._process = subprocess.Popen(
                self.command(),
                env=os.environ | self.environment(),
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )

    def wait_until_ready(self) -> None:
        """Return when the broker accepts clients."""
        process = self._process
        assert process, "the broker is not running"
        wait_until(lambda: process.poll() is not None or self._accepts_clients(), START_TIMEOUT_S)
        assert process.poll() is None, (self.directory / "log").read_text(errors="replace")[-3000:]

    def _accepts_clients(self) -> bool:
        with closing(Connection(BrokerAddress.parse(self.url), "test")) as connection:
            try:
                connection.open(5)
            except BrokerError:
                return False
            return True

    def kill(self) -> None:
        """End the broker and all of its processes with kill -9."""
        self._end(signal.SIGKILL)

    def stop(self) -> None:
        """Shut the broker down gracefully."""
        self._end(signal.SIGTERM)

    def restart(self) -> None:
        """Kill the broker, which may hang, and start it with its messages."""
        self.kill()
        self.start()

    def pause(self) -> None:
        """Let the broker hang: connections stay open, but nothing is answered."""
        self._signal(signal.SIGSTOP)

    def resume(self) -> None:
        """Continue after `pause()`."""
        self._signal(signal.SIGCONT)

    def _signal(self, number: signal.Signals) -> None:
        assert self._process, "the broker is not running"
        os.killpg(self._process.pid, number)

    def _end(self, number: signal.Signals) -> None:
        if self._process:
            self._signal(number)
            self._process.wait(timeout=START_TIMEOUT_S)
            self._process = None

    def forget_everything(self) -> None:
        """Restart the broker without its messages."""
        self.kill()
        shutil.rmtree(self.directory / "data", ignore_errors=True)
        self.start()


class Nats(Server):
    """nats-server, alone or as a node of a cluster of three."""

    def __init__(self, host: str = "127.0.0.1", port: int = 0) -> None:
        super().__init__(host, port)
        self.route = f"{host}:{free_port()}"
        self.nodes = [self]

    def command(self) -> Sequence[str | Path]:
        config = read_example("nats-1.conf")
        if len(self.nodes) == 1:
            config = config.partition("cluster")[0].replace(", stream_replicas: 3", "")
        replacements = {
            "server_name: nats-1": f"server_name: nats-{self.host}-{self.port}",
            "/var/lib/nats": str(self.directory / "data"),
            "port: 1883": f"listen: {self.host}:{self.port}",
            "port: 6222": f"listen: {self.route}",
            **{f"nats-{number}:6222": node.route for number, node in enumerate(self.nodes, 1)},
        }
        for old, new in replacements.items():
            config = config.replace(old, new)
        path = self.directory / "nats.conf"
        path.write_text(config)
        server = Path(sys.executable).with_name("nats-server")
        return [server, "-c", path, "-a", self.host, "-p", str(free_port())]


class RabbitMq(Server):
    """RabbitMQ with its MQTT plugin."""

    def command(self) -> Sequence[str | Path]:
        (self.directory / "plugins").write_text("[rabbitmq_mqtt].\n")
        (self.directory / "rabbitmq.conf").write_text(
            f"listeners.tcp = none\nmqtt.listeners.tcp.1 = {self.host}:{self.port}\nmqtt.allow_anonymous = true\n"
        )
        servers = list(Path("/usr/lib/rabbitmq/lib").glob("*/sbin/rabbitmq-server"))
        assert servers, "the tests need RabbitMQ. Install it with: apt install rabbitmq-server"
        # RabbitMQ would start an epmd that never ends.
        return ["sh", "-c", f"epmd & exec {servers[0]}"]

    def environment(self) -> Mapping[str, str]:
        return {
            "HOME": str(self.directory),
            "ERL_EPMD_ADDRESS": self.host,
            "ERL_EPMD_PORT": str(free_port()),
            "RABBITMQ_CONFIG_FILE": str(self.directory / "rabbitmq.conf"),
            "RABBITMQ_DIST_PORT": str(free_port()),
            "RABBITMQ_ENABLED_PLUGINS_FILE": str(self.directory / "plugins"),
            "RABBITMQ_LOGS": "-",
            "RABBITMQ_MNESIA_BASE": str(self.directory / "data"),
            "RABBITMQ_NODENAME": "test@localhost",
            "RABBITMQ_PID_FILE": str(self.directory / "pid"),
        }


class Amqtt(Server):
    """amqtt, a broker in Python. It keeps messages in memory only."""

    def command(self) -> Sequence[str | Path]:
        path = self.directory / "amqtt.yaml"
        path.write_text(
            json.dumps(
                {
                    "listeners": {"default": {"type": "tcp", "bind": f"{self.host}:{self.port}"}},
                    "plugins": {"amqtt.plugins.authentication.AnonymousAuthPlugin": {"allow_anonymous": True}},
                }
            )
        )
        return [Path(sys.executable).with_name("amqtt"), "-c", path]
