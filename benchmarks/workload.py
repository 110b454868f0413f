"""What all systems share: the worker processes and the environment of commands."""

import ctypes
import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Mapping
from functools import partial
from multiprocessing.sharedctypes import RawArray
from pathlib import Path
from typing import Any, Protocol

from tests.support.processes import fork
from tests.support.waiting import wait_until

SERVICE = "gateway"
COMMAND = str(Path(sys.executable).with_name("tars-settings"))
TIMEOUT_S = 120

OnApplied = Callable[[int], None]


class System(Protocol):
    """A running server that stores the settings."""

    def work(self, name: str, on_applied: OnApplied) -> None:
        """Run a worker until the process is killed. Call *on_applied* with each value of `KEY` once it is readable."""

    def connect(self, workers: int) -> Callable[[int], None]:
        """Connect an operator. Return a function that sets `KEY` and blocks until *workers* workers acknowledge."""

    def close(self) -> None:
        """Disconnect the operator and stop the server."""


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

    def __init__(self, system: System, count: int, prefix: str = "w") -> None:
        self._values, self._times_ns = RawArray("q", count), RawArray("q", count)
        self._pids = [fork(partial(system.work, f"{prefix}{n}", partial(self._record, n))) for n in range(count)]

    def _record(self, worker: int, value: int) -> None:
        if value != self._values[worker]:
            self._times_ns[worker] = time.monotonic_ns()
            self._values[worker] = value

    def wait(self, value: int) -> int:
        """Block until all workers have applied *value*. Return when the last one did, in monotonic nanoseconds."""
        wait_until(lambda: set(self._values) == {value}, TIMEOUT_S)
        return max(self._times_ns)

    def cpu_ms(self) -> float:
        """Return the mean CPU time of the worker processes, including that of threads that have ended."""
        return sum(map(_process_cpu_s, self._pids)) * 1000 / len(self._pids)

    def close(self) -> None:
        for pid in self._pids:
            os.kill(pid, signal.SIGKILL)
            os.waitpid(pid, 0)


def _process_cpu_s(pid: int) -> float:
    clock = ctypes.c_int()
    if error := ctypes.CDLL(None).clock_getcpuclockid(pid, ctypes.byref(clock)):
        raise OSError(error, os.strerror(error))
    return time.clock_gettime(clock.value)
