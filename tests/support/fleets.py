"""A fleet on a real broker, and workers in processes that can be killed."""

import logging
import os
import signal
import tempfile
import time
from multiprocessing import Pipe
from pathlib import Path
from typing import Any, NamedTuple

import msgspec
from msgspec.structs import replace

from tars_settings import Fleet, Settings, join
from tars_settings.config import FleetConfig
from tars_settings.protocol.crypto import Cipher, FleetKey, Signer
from tars_settings.protocol.names import Topics
from tars_settings.protocol.signed_lines import sign_line
from tars_settings.protocol.status import Status
from tars_settings.protocol.trust import TrustDocument, Writer
from tests.support.brokers import Mosquitto
from tests.support.processes import fork


class BrokerFleet:
    """A fleet on a broker, by default a new one. The writers `ops-1`, `ops-2` and so on may set everything.

    Each host has a directory of its own.
    """

    def __init__(self, broker: Mosquitto, directory: Path, writers: int = 1, age_s: int = 0) -> None:
        self.broker = broker
        self.directory = directory
        self.operators: list[Fleet] = []
        root, *self.writers = (Signer(os.urandom(32)) for _ in range(1 + writers))
        self.root = root
        self.key = FleetKey.create(root.public_key, os.urandom(32))
        listed = tuple(Writer(f"ops-{n}", writer.public_key, ("*",)) for n, writer in enumerate(self.writers, 1))
        self._document = TrustDocument(1, root.public_key, listed, int(time.time()) - age_s)
        self.publish_trust()

    def grant(self, writer: int, *grants: str) -> None:
        """Replace the grants of the writer with this number."""
        listed = list(self._document.writers)
        listed[writer - 1] = replace(listed[writer - 1], grants=grants)
        self._document = replace(self._document, version=self._document.version + 1, writers=tuple(listed))
        self.publish_trust()

    def publish_trust(self) -> None:
        """Publish the list of writers again."""
        topics = Topics("system/config")
        line = sign_line("trust", self.key.fleet_id, msgspec.json.encode(self._document), [self.root])
        self.broker.publish(topics.trust, Cipher(self.key, topics).encrypt(topics.trust, line.text))

    def environment(self, host: str = "pi-3") -> dict[str, str]:
        """Return the variables of a worker."""
        return {
            "TARS_SETTINGS_BROKER": self.broker.url,
            "TARS_SETTINGS_FLEET_KEY": str(self.key),
            "TARS_SETTINGS_INSTANCE": host,
            "TARS_SETTINGS_STATE_DIR": str(self.state_dir(host)),
        }

    def state_dir(self, host: str = "pi-3") -> Path:
        """Return the directory in which the workers of a host keep their files."""
        return self.directory / host

    def replica(self, host: str = "pi-3") -> Path:
        """Return the file with the messages that a host has stored."""
        return self.state_dir(host) / self.key.fleet_id / "replica.db"

    def operator(self, host: str = "laptop", port: int = 0, writer: int = 1) -> Fleet:
        """Return the operator's side. *port* is that of a proxy in front of the broker."""
        url = f"mqtt://127.0.0.1:{port}" if port else self.broker.url
        config = FleetConfig(url, self.key, self.writers[writer - 1], host, self.state_dir(host), "system/config")
        self.operators.append(Fleet(config))
        return self.operators[-1]


class WorkerState(NamedTuple):
    """What a worker process answers."""

    settings: dict[str, Any]
    status: Status
    log: list[str]


class WorkerProcess:
    """A worker in a process of its own."""

    def __init__(self, fleet: BrokerFleet, model: type[Settings], environment: dict[str, str]) -> None:
        self._pipe, child_pipe = Pipe()

        def run() -> None:
            self._pipe.close()
            for operator in fleet.operators:
                operator.__exit__(None, None, None)  # The child has inherited them.
            os.environ.update(environment)
            tempfile.tempdir = str(fleet.directory)  # A killed worker leaves files there.
            handler = _Messages()
            logging.getLogger("tars_settings").addHandler(handler)
            with join(model) as live:
                while child_pipe.poll(None) and child_pipe.recv():
                    status = live.status  # first, so the settings are at least as new as what it says of them
                    child_pipe.send((live.current.model_dump(), status, handler.messages))

        self.pid = fork(run)
        child_pipe.close()

    @property
    def state(self) -> WorkerState:
        """The settings, the status and the log messages of the worker at this moment."""
        self._pipe.send(True)
        return WorkerState(*self._pipe.recv())

    def stop(self) -> None:
        """Let the worker leave the fleet and end."""
        self._pipe.send(False)
        self._wait()

    def kill(self) -> None:
        """End the worker with kill -9."""
        if self.pid:
            os.kill(self.pid, signal.SIGKILL)
            self._wait()

    def _wait(self) -> None:
        os.waitpid(self.pid, 0)
        self.pid = 0
        self._pipe.close()


class _Messages(logging.Handler):
    def __init__(self) -> None:
        super().__init__(logging.WARNING)
        self.messages: list[str] = []

    def emit(self, record: logging.LogRecord) -> None:
        self.messages.append(record.getMessage())
