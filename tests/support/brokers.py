"""Real mosquitto brokers for tests.

with Mosquitto() as broker:
    broker.url                              # for the code under test
    broker.publish("a/b", b"payload")       # from outside, without the library
    broker.retained("a/#")                  # {"a/b": b"payload"}
    broker.forget("a/b")                    # the broker loses one message
    broker.restart()                        # on the same port, with its messages; empty=True without them
    broker.save(), broker.kill()            # kill -9: it comes back with the messages of the last save
"""

import os
import signal
import socket
import subprocess
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import Literal, Self
from urllib.parse import quote

from tests.support.certificates import Authority, Certificate
from tests.support.port_ranges import free_port
from tests.support.programs import find_program
from tests.support.servers import packet, read_packet
from tests.support.waiting import wait_until

Scheme = Literal["mqtt", "mqtts", "ws", "wss", "mqtt+unix"]

HAS_STARTED = " running\n"
"""The end of the line that mosquitto logs when all listeners are open: `mosquitto version 2.1.2 running`."""

CONNACK, PUBLISH, PUBACK, PINGRESP = 0x20, 0x30, 0x40, 0xD0


class Mosquitto:
    """A mosquitto with one listener for the code under test, and an unrestricted one for the methods of this class.

    *scheme* is the transport of `url`. With a *password* the broker accepts only the user `worker`, and `url` contains
    both. *acl* is the text of an ACL file, such as "topic read #". *options* are more lines of the configuration file:
    for the tested listener, or for the whole broker. Without *tells_uptime*, commands call no roll. A test's broker has
    only just started, so they would query every worker.
    """

    def __init__(
        self,
        scheme: Scheme = "mqtt",
        *,
        password: str = "",
        acl: str = "",
        certificate: Certificate | None = None,
        options: Sequence[str] = (),
        tells_uptime: bool = False,
    ) -> None:
        self._program = find_program("mosquitto")  # First, so that a skipped test leaves no directory.
        self._scheme = scheme
        self._password = password
        self._acl = acl
        self._options = [*options] if tells_uptime else ["sys_interval 0", *options]
        self._files = tempfile.TemporaryDirectory(prefix="mosquitto-")
        self.directory = Path(self._files.name)
        self.port = free_port()
        self.certificate = certificate
        if certificate is None and scheme in ("mqtts", "wss"):
            self.certificate = Authority(self.directory).issue()
        self._process: subprocess.Popen[bytes] | None = None
        self._write_config()

    @property
    def url(self) -> str:
        """The address of the broker, with credentials and the CA's certificate where it needs them."""
        user = f"worker:{quote(self._password, safe='')}@" if self._password else ""
        if self._scheme == "mqtt+unix":
            return f"mqtt+unix://{user}{self.directory}/broker.sock"
        query = f"?ca={self.certificate.ca}" if self.certificate else ""
        return f"{self._scheme}://{user}127.0.0.1:{self.port}{query}"

    @property
    def log(self) -> str:
        """What this broker has logged since it was created."""
        path = self.directory / "log"
        return path.read_text(errors="replace") if path.exists() else ""

    @property
    def pid(self) -> int:
        """The ID of the running broker's process."""
        assert self._process is not None, "mosquitto is not running"
        return self._process.pid

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()
        self._files.cleanup()

    def start(self) -> None:
        """Start the broker and return when all listeners are open."""
        assert self._process is None, "mosquitto is running already"
        starts = self.log.count(HAS_STARTED)
        with (self.directory / "log").open("ab") as log:
            command = [self._program, "-c", f"{self.directory}/mosquitto.conf"]
            self._process = process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        wait_until(lambda: self.log.count(HAS_STARTED) > starts or process.poll() is not None)
        assert process.poll() is None, f"mosquitto did not start:\n{self.log}"

    def stop(self) -> None:
        """End the broker in order: it saves its messages. Takes 0.1 s."""
        self._end(signal.SIGTERM)

    def kill(self) -> None:
        """End the broker with kill -9: messages since the last `save()` or `stop()` are lost."""
        self._end(signal.SIGKILL)

    def restart(self, *, empty: bool = False) -> None:
        """Stop the broker, if it runs, and start it on the same port, with its retained messages or *empty*."""
        self.kill() if empty else self.stop()
        if empty:
            self._database.unlink(missing_ok=True)
        self.start()

    def save(self) -> None:
        """Make the broker write its messages to disk."""
        self._database.unlink(missing_ok=True)
        self._signal(signal.SIGUSR1)
        wait_until(self._database.exists)

    def change_acl(self, acl: str) -> None:
        """Replace the access rules while the broker runs. It needs an *acl* from the start."""
        (self.directory / "acl").write_text(acl + "\n")
        self._signal(signal.SIGHUP)

    def pause(self) -> None:
        """Let the broker hang: connections stay open, but nothing is answered."""
        self._signal(signal.SIGSTOP)

    def resume(self) -> None:
        """Continue after `pause()`."""
        self._signal(signal.SIGCONT)

    def publish(self, topic: str, payload: bytes, *, retain: bool = True) -> None:
        """Publish a message and wait until the broker has it."""
        body = _text(topic) + b"\0\1" + payload
        self._exchange(packet(PUBLISH | 2 | retain, body), until=PUBACK)

    def forget(self, *topics: str) -> None:
        """Remove the retained messages of *topics*. Subscribers see an empty message for each."""
        for topic in topics:
            self.publish(topic, b"")

    def retained(self, topic_filter: str = "#") -> dict[str, bytes]:
        """Return the retained messages by topic."""
        subscribe_and_ping = packet(0x82, b"\0\1" + _text(topic_filter) + b"\0") + packet(0xC0, b"")
        found = {}
        for kind, body in self._exchange(subscribe_and_ping, until=PINGRESP):
            if kind == PUBLISH | 1:
                end = 2 + int.from_bytes(body[:2])
                found[body[2:end].decode()] = body[end:]
        return found

    def _exchange(self, request: bytes, *, until: int) -> list[tuple[int, bytes]]:
        """Send packets on a new connection (MQTT 3.1.1). Return the answers up to the first one of the type *until*."""
        answers: list[tuple[int, bytes]] = []
        with socket.socket(socket.AF_UNIX) as connection, connection.makefile("rb") as stream:
            connection.settimeout(60)
            connection.connect(str(self.directory / "control.sock"))
            connection.sendall(packet(0x10, b"\0\4MQTT\4\2\0\0\0\0") + request)
            while not answers or answers[-1][0] != until:
                answers.append(read_packet(stream))
        return answers

    @property
    def _database(self) -> Path:
        return self.directory / "mosquitto.db"

    def _signal(self, number: signal.Signals) -> None:
        assert self._process is not None, "mosquitto is not running"
        self._process.send_signal(number)

    def _end(self, number: signal.Signals) -> None:
        if self._process is not None:
            self._signal(number)
            self._process.wait(timeout=60)
            self._process = None

    def _write_config(self) -> None:
        files = self.directory
        lines = ["per_listener_settings true", "persistence true", f"persistence_location {files}/"]
        if os.geteuid() == 0:
            lines += ["user root"]  # otherwise it becomes a user that cannot read the directory
        lines += [f"listener 0 {files}/control.sock", "allow_anonymous true"]
        lines += [
            f"listener 0 {files}/broker.sock" if self._scheme == "mqtt+unix" else f"listener {self.port} 127.0.0.1"
        ]
        if self._scheme in ("ws", "wss"):
            lines += ["protocol websockets"]
        if self.certificate:
            lines += [f"certfile {self.certificate.cert}", f"keyfile {self.certificate.key}"]
        if self._password:
            command = [find_program("mosquitto_passwd"), "-c", "-b", f"{files}/passwords", "worker", self._password]
            subprocess.run(command, check=True, capture_output=True)
            lines += [f"password_file {files}/passwords"]
        lines += [f"allow_anonymous {'false' if self._password else 'true'}"]
        if self._acl:
            (files / "acl").write_text(self._acl + "\n")
            lines += [f"acl_file {files}/acl"]
        (files / "mosquitto.conf").write_text("\n".join([*lines, *self._options]) + "\n")


def _text(text: str) -> bytes:
    return len(text.encode()).to_bytes(2) + text.encode()
