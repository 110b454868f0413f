"""What all systems share: the settings class, the worker processes and the environment of commands."""

import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Mapping
from functools import partial
from multiprocessing.sharedctypes import RawArray
from pathlib import Path
from typing import Any, Protocol, TypeVar

from pydantic import BaseModel, Field, create_model

from tests.support.processes import fork
from tests.support.waiting import wait_until

SERVICE = "gateway"
KEYS = [f"setting_{n:02}" for n in range(50)]
KEY = KEYS[7]
"""The setting that changes. Every setting has the default 0, and the stored value 1."""
COMMAND = str(Path(sys.executable).with_name("tars-settings"))
TIMEOUT_S = 120

M = TypeVar("M", bound=BaseModel)
OnApplied = Callable[[int], None]


class System(Protocol):
    """A running server that stores the settings."""

    def work(self, name: str, on_applied: OnApplied) -> None:
        """Run a worker until the process is killed. Call *on_applied* with each value of `KEY` once it is readable."""

    def connect(self, workers: int) -> Callable[[int], None]:
        """Connect an operator. Return a function that sets `KEY` and blocks until *workers* workers acknowledge."""

    def close(self) -> None:
        """Disconnect the operator and stop the server."""


def settings_class(base: type[M], **class_keywords: str) -> type[M]:
    """Return a class with an integer field for each of `KEYS`."""
    fields: dict[str, Any] = {key: (int, Field(0, description=f"Upper limit for the sensor {key}")) for key in KEYS}
    return create_model("Settings", __base__=base, __cls_kwargs__=class_keywords, **fields)


def clean_environment(home: Path, variables: Mapping[str, str]) -> dict[str, str]:
    """Return an environment that inherits only PATH. Variables such as PYTHONPATH change the startup time."""
    return {"PATH": os.environ["PATH"], "HOME": str(home), "TMPDIR": str(home), "LANG": "C.UTF-8", **variables}


def run(command: list[str], environment: Mapping[str, str]) -> str:
    """Run a command in its home directory and return its output. Raise RuntimeError if it fails."""
    options: dict[str, Any] = {"env": environment, "cwd": environment["HOME"], "stdin": subprocess.DEVNULL}
    done = subprocess.run(command, capture_output=True, text=True, check=False, **options)
    if done.returncode:
        raise RuntimeError(f"{command} exited with {done.returncode}: {done.stdout[-2000:]}{done.stderr}")
    return done.stdout


class Workers:
    """Forked worker processes. Create them before any operator connects: client threads do not survive a fork."""

    def __init__(self, system: System, count: int) -> None:
        self._values, self._times_ns = RawArray("q", count), RawArray("q", count)
        self._pids = [fork(partial(system.work, f"w{n}", partial(self._record, n))) for n in range(count)]

    def _record(self, worker: int, value: int) -> None:
        if value != self._values[worker]:
            self._times_ns[worker] = time.monotonic_ns()
            self._values[worker] = value

    def wait(self, value: int) -> int:
        """Block until all workers have applied *value*. Return when the last one did, in monotonic nanoseconds."""
        wait_until(lambda: set(self._values) == {value}, TIMEOUT_S)
        return max(self._times_ns)

    def cpu_ms(self) -> float:
        """Return the mean CPU time that the workers' running threads have used."""
        threads = [thread for pid in self._pids for thread in Path(f"/proc/{pid}/task").iterdir()]
        return sum(int((thread / "schedstat").read_text().split()[0]) for thread in threads) / 1e6 / len(self._pids)

    def close(self) -> None:
        for pid in self._pids:
            os.kill(pid, signal.SIGKILL)
            os.waitpid(pid, 0)
