"""The cluster of docs/run/cluster.rst, built from the page's own script and configuration files, and stock Aedes."""

import json
import shlex
import shutil
import socket
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from hashlib import sha256
from pathlib import Path

from tests.docs.reader import DOCS, read_blocks, read_file
from tests.support.certificates import Authority, Certificate
from tests.support.clusters import Cluster, replace_all
from tests.support.command_line import Person
from tests.support.failover_trial import Trial
from tests.support.other_brokers import Server
from tests.support.programs import find_program
from tests.support.waiting import wait_until

PAGE = "run/cluster.rst"
PASSWORD, GUEST_PASSWORD = "secret", "welcome"
ESTABLISHED, LISTENING = "01", "0A"
"""The states of sockets in /proc/net/tcp."""
STOCK_SCRIPT = """
import { createServer } from "node:net";
import { Aedes } from "aedes";
import redisPersistence from "aedes-persistence-redis";
import redisEmitter from "mqemitter-redis";

const { host, port, redis } = JSON.parse(process.argv[2]);
const broker = await Aedes.createBroker({
  persistence: redisPersistence(redis),
  mq: redisEmitter({ ...redis, enableReadyCheck: false }), // The check races with subscribing.
});
createServer({ noDelay: true }, broker.handle).listen(port, host);
"""


def install_aedes(directory: Path) -> None:
    """Install the page's packages and its script."""
    program, *arguments = shlex.split(read_file(PAGE, "install.sh"), comments=True)
    (directory / "package.json").write_text("{}")  # Otherwise npm looks for a project in the parent directories.
    command = [find_program(program), *arguments, "--no-audit", "--no-fund", "--no-update-notifier"]
    subprocess.run(command, cwd=directory, check=True)
    shutil.copy(DOCS / "examples" / "node.mjs", directory)


def _read_only_block(language: str) -> str:
    (text,) = (block.text for block in read_blocks(DOCS / PAGE) if block.language == language)
    return text


class Redis(Server):
    """The Redis server that the nodes share."""

    def command(self) -> Sequence[str | Path]:
        path, data = self.directory / "redis.conf", self.directory / "data"
        path.write_text(replace_all(read_file(PAGE, "redis.conf"), {"10.0.0.5": self.host, "6379": self.port}))
        data.mkdir(exist_ok=True)
        return [find_program("redis-server"), path, "--dir", data]

    def wait_until_ready(self) -> None:
        wait_until(self._responds)

    def _responds(self) -> bool:
        try:
            return self._ask("PING") == "+PONG"
        except OSError:
            return False

    def count_wills(self) -> int:
        """Return how many wills the nodes have stored, including those that a dead node has left behind."""
        return int(self._ask("LLEN will").removeprefix(":"))

    def _ask(self, command: str) -> str:
        with socket.create_connection((self.host, self.port), 5) as connection, connection.makefile() as replies:
            connection.sendall(f"AUTH REDIS_PASSWORD\r\n{command}\r\n".encode())
            replies.readline()
            return replies.readline().strip()

    def erase(self) -> None:
        """Delete the files of the stopped server."""
        shutil.rmtree(self.directory / "data")


class StockAedes(Server):
    """Aedes on Redis without the page's corrections. Later acknowledgements overtake its retained messages."""

    def __init__(self, installation: Path, redis: Redis) -> None:
        super().__init__()
        self._installation = installation
        self._redis = redis

    def command(self) -> Sequence[str | Path]:
        script = self._installation / "stock.mjs"  # Node.js looks for packages beside the script.
        script.write_text(STOCK_SCRIPT)
        redis = {"host": self._redis.host, "port": self._redis.port, "password": "REDIS_PASSWORD"}
        return [find_program("node"), script, json.dumps({"host": self.host, "port": self.port, "redis": redis})]


class AedesNode(Server):
    """One node. It has no supervisor: a test, or `resume`, does what systemd would."""

    def __init__(self, installation: Path, redis: Redis, certificate: Certificate) -> None:
        super().__init__()
        self.url = f"mqtts://worker:{PASSWORD}@{self.host}:{self.port}?ca={certificate.ca}"
        self._installation = installation
        self._redis = redis
        self._certificate = certificate

    def command(self) -> Sequence[str | Path]:
        replacements = {
            '"0.0.0.0"': f'"{self.host}"',
            '"port": 8883': f'"port": {self.port}',
            '"10.0.0.5", "port": 6379': f'"{self._redis.host}", "port": {self._redis.port}',
            "/etc/aedes/broker.pem": self._certificate.cert,
            "/etc/aedes/broker.key": self._certificate.key,
            "WORKER_HASH": sha256(PASSWORD.encode()).hexdigest(),
            "GUEST_HASH": sha256(GUEST_PASSWORD.encode()).hexdigest(),
        }
        path = self.directory / "node.json"
        path.write_text(replace_all(_read_only_block("json"), replacements))
        command = read_file(PAGE, "aedes.service").partition("ExecStart=")[2].splitlines()[0]
        paths = {"/usr/bin/node": find_program("node"), "/opt/aedes": self._installation, "/etc/aedes/node.json": path}
        return shlex.split(replace_all(command, {name: shlex.quote(str(path)) for name, path in paths.items()}))

    def wait_until_ready(self) -> None:
        # A refused MQTT connection would move this node to the end of the list, also in workers that are forked later.
        wait_until(lambda: self._has_exited() or self._count_sockets(LISTENING))
        assert not self._has_exited(), (self.directory / "log").read_text()

    def resume(self) -> None:
        """Continue after `pause()`, and return when the node accepts clients."""
        super().resume()
        wait_until(lambda: self._has_exited() or self._accepts_clients())
        if self._has_exited():
            # A node that was waiting for Redis takes its own hang for a timeout of Redis.
            assert "lost the connection to Redis" in (self.directory / "log").read_text()
            self.start()

    def wait_for_exit(self) -> None:
        """Return when the node has ended by itself."""
        wait_until(self._has_exited)
        self.kill()

    def kill(self) -> None:
        if self._has_exited():
            self._process = None
        super().kill()

    def count_clients(self) -> int:
        """Return how many connections to this node the kernel has."""
        return self._count_sockets(ESTABLISHED)

    def _has_exited(self) -> bool:
        return self._process is None or self._process.poll() is not None

    def _count_sockets(self, wanted_state: str) -> int:
        count = 0
        for line in Path("/proc/net/tcp").read_text().splitlines()[1:]:
            _, local_address, _, state, *_ = line.split()
            if local_address.endswith(f":{self.port:04X}") and state == wanted_state:
                count += 1
        return count


@contextmanager
def aedes_cluster(installation: Path, redis: Redis, directory: Path) -> Iterator[Cluster]:
    """Run three nodes with TLS and passwords."""
    certificate = Authority(directory).issue()
    with ExitStack() as stack:
        nodes = [AedesNode(installation, redis, certificate) for _ in range(3)]
        for node in nodes:
            stack.push(node)
        start_nodes(nodes)
        servers = {f"node-{number}:8883": f"{node.host}:{node.port}" for number, node in enumerate(nodes, 1)}
        url = read_file(PAGE, "cluster.env").split('"')[1]
        yield Cluster(nodes, replace_all(url, servers | {"/etc/ssl/certs/ca.pem": certificate.ca}))


def start_nodes(nodes: Sequence[AedesNode]) -> None:
    """Start the nodes together, and return when all accept clients."""
    for node in nodes:
        node.launch()
    for node in nodes:
        node.wait_until_ready()


class SpreadTrial(Trial):
    """A trial whose workers rotate the server list, as the page advises."""

    def _worker_variables(self, name: str, host: str) -> dict[str, str]:
        first = int(name.removeprefix("pi-")) % len(self.cluster.nodes)
        return super()._worker_variables(name, host) | {"TARS_SETTINGS_BROKER": self.cluster.url_from(first)}

    def operator(self, host: str, url: str = "") -> Person:
        """Return an operator whose host keeps its state directory, by default with the page's URL."""
        return self._host(host, 0, url or self.cluster.url)

    def held_marks(self) -> dict[str, set[str]]:
        """Return the marks that each running worker holds."""
        return {name: self._held(name) for name in self._workers}

    def kill_worker(self, name: str) -> None:
        """End a worker with kill -9. The checks of `Trial` do not expect that."""
        self._workers.pop(name).kill()
