"""The `watch` service of docs/run/high-availability.rst, run from the page's unit and environment file."""

import shlex
import signal
import subprocess
import sys
import threading
from configparser import ConfigParser
from pathlib import Path
from typing import Self

from tests.support.clusters import Cluster, pair_replacements, replace_all
from tests.support.other_brokers import read_example
from tests.support.waiting import wait_until

UNIT = Path("/etc/systemd/system/tars-settings-watch.service")
IS_READY = "Waiting for changes"


def read_unit() -> str:
    """Return the page's unit, for the tars-settings that is being tested."""
    program = shlex.quote(str(Path(sys.executable).with_name("tars-settings")))
    return replace_all(read_example(str(UNIT)), {"/opt/tars-settings/bin/tars-settings": program})


class WatchService:
    """Does what systemd would do with the unit. The service prefers the broker at the index *first*."""

    def __init__(self, cluster: Cluster, fleet_key: str, directory: Path, first: int = 0) -> None:
        unit = ConfigParser(interpolation=None)
        unit.read_string(read_unit())
        self._service = unit["Service"]
        self._log = directory / "watch.log"
        self._lock = threading.Lock()
        self._is_stopped = threading.Event()

        state_dir = {f"=/var/lib/{self._service['StateDirectory']}": f"={directory / 'watch'}"}
        secrets = {"//watch:": "//worker:", "_all:...": fleet_key}
        addresses = pair_replacements(cluster.nodes[first], cluster.nodes[1 - first])
        assignments = [
            *shlex.split(replace_all(self._service["Environment"], state_dir)),
            *shlex.split(replace_all(read_example(self._service["EnvironmentFile"]), secrets | addresses), True),
        ]
        self._environment = dict(assignment.split("=", 1) for assignment in assignments)

    def __enter__(self) -> Self:
        self.start()
        self.wait_until_ready()
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()

    @property
    def log(self) -> str:
        """What the system log has received since the last `start()`."""
        return self._log.read_text()

    def start(self) -> None:
        """Start the service, and restart it whenever it exits. Returns at once."""
        self._log.write_text("")
        self._is_stopped.clear()
        self._launch()
        self._supervisor = threading.Thread(target=self._supervise, daemon=True)
        self._supervisor.start()

    def wait_until_ready(self) -> None:
        """Wait until the service has read the fleet."""
        wait_until(lambda: IS_READY in self.log, timeout_s=90)

    def stop(self) -> None:
        """End the service as `systemctl stop` does."""
        self._end(signal.Signals[self._service["KillSignal"]])
        assert self._process.returncode == 0, self.log

    def kill(self) -> None:
        """End the service as a power cut does."""
        self._end(signal.SIGKILL)

    def _launch(self) -> None:
        with self._log.open("ab") as log:
            outputs = {"null": subprocess.DEVNULL, "journal": log}
            self._process = subprocess.Popen(
                shlex.split(self._service["ExecStart"]),
                env=self._environment,
                cwd="/",
                stdin=subprocess.DEVNULL,
                stdout=outputs[self._service["StandardOutput"]],
                stderr=outputs[self._service["StandardError"]],
            )

    def _supervise(self) -> None:
        while self._service["Restart"] == "always":
            self._process.wait()
            self._is_stopped.wait(self._service.getfloat("RestartSec"))
            with self._lock:
                if self._is_stopped.is_set():
                    return
                self._launch()

    def _end(self, number: signal.Signals) -> None:
        with self._lock:
            self._is_stopped.set()
            self._process.send_signal(number)
        self._process.wait(timeout=60)
        self._supervisor.join()
