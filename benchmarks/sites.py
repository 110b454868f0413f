"""Measure the large fleet of docs/reference/performance.rst: `python -m benchmarks.sites`. It takes half a minute.

A broker, 3,000 simulated workers on 40 sites, and the commands of an operator run on this computer.
"""

import csv
import os
import signal
import subprocess
import sys
from collections.abc import Mapping
from multiprocessing import Pipe
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from pydantic import Field

from benchmarks.crowd import Crowd
from tars_settings import Settings
from tests.support.brokers import Mosquitto
from tests.support.fleets import BrokerFleet
from tests.support.processes import fork

TABLE = Path(__file__).parent / "large-fleets.csv"
NUMBER, SITES = 3_000, 40
WORKERS = {f"g{n:04}": (f"site-{n % SITES:02}", *(["canary"] if n % 100 == 0 else [])) for n in range(NUMBER)}
REPOSITORY = "gateway: {poll_s: 30}\n" + "".join(f"gateway@site-{n:02}: {{poll_s: {n + 10}}}\n" for n in range(SITES))
COMMANDS = {
    "push to one site, 75 workers": ("push gateway@site-07 poll_s=20", 0),
    "push to all workers": ("push gateway log_level=DEBUG", 0),
    "aborted canary rollout": ("push gateway log_level=TRACE --first canary", 1),
    "``apply`` with a value for each site": ("apply fleet.yaml", 0),
    "``apply`` without changes": ("apply fleet.yaml", 0),
    "``status``": ("status", 0),
}


class GatewaySettings(Settings, service="gateway"):
    poll_s: float = Field(default=60, gt=0, description="Time between two readings")
    log_level: str = "INFO"


def find_problems(settings: Mapping[str, Any]) -> tuple[str, ...]:
    """Return what the program of a worker reports with these settings."""
    return ("disk: almost full",) if settings.get("log_level") == "TRACE" else ()


def measure(command: str, exit_code: int, directory: Path, variables: Mapping[str, str]) -> tuple[str, str]:
    """Return the seconds and the processor seconds that a command takes."""
    before = os.times()
    process = [sys.executable, "-m", "tars_settings", *command.split()]
    done = subprocess.run(process, cwd=directory, env={**os.environ, **variables}, capture_output=True, text=True)
    after = os.times()
    assert done.returncode == exit_code, done.stdout + done.stderr
    processor_s = after.children_user + after.children_system - before.children_user - before.children_system
    return f"{after.elapsed - before.elapsed:.1f} s", f"{processor_s:.1f} s"


def main() -> None:
    with TemporaryDirectory() as name, Mosquitto(options=["max_queued_messages 100000"]) as broker:
        directory = Path(name)
        fleet = BrokerFleet(broker, directory)
        variables = fleet.environment("laptop") | {"TARS_SETTINGS_WRITER_KEY": str(fleet.writers[0])}
        (directory / "fleet.yaml").write_text(REPOSITORY)
        receiver, sender = Pipe(duplex=False)
        crowd = Crowd(fleet, "gateway", WORKERS, GatewaySettings, find_problems)
        pid = fork(lambda: crowd.run(lambda: sender.send(None)))
        try:
            receiver.recv()
            rows = [("Command", "Time", "CPU time")]
            for text, (command, exit_code) in COMMANDS.items():
                rows.append((text, *measure(command, exit_code, directory, variables)))
                print(*rows[-1], sep="  ", flush=True)
        finally:
            os.kill(pid, signal.SIGKILL)
            os.waitpid(pid, 0)
    with TABLE.open("w", newline="") as file:
        csv.writer(file).writerows(rows)


if __name__ == "__main__":
    main()
