"""The rows of the table."""

import os
import sys
from collections.abc import Callable
from functools import partial
from itertools import groupby
from operator import attrgetter, sub, truediv
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from timeit import repeat
from typing import NamedTuple

from pydantic_settings import BaseSettings

from benchmarks.growth import measure_growth
from benchmarks.measuring import Samples, measure_joins, measure_pushes, take_turns
from benchmarks.processes import measure_answers, measure_command, measure_idle, measure_memory, measure_starts
from benchmarks.systems import KEY, SERVICE, settings_class
from tars_settings import Settings, join


def measure_reads(_: Path, rounds: int) -> Samples:
    """Return the nanoseconds to read one setting."""
    with join(settings_class(Settings, 50, service="stt-worker")) as live:
        names = {"live": live, "settings": settings_class(BaseSettings, 50)()}
        codes = {"tars-settings": f"live.current.{KEY}", "a pydantic attribute": f"settings.{KEY}"}
        cases = {name: partial(repeat, code, globals=names, number=100_000) for name, code in codes.items()}
        return take_turns({name: lambda case=case: {"ns": min(case()) * 1e4} for name, case in cases.items()}, rounds)


class Goal(NamedTuple):
    """What a user notices, and how much of it is allowed."""

    what: str
    measure: Callable[[Path, int], Samples]
    """Goals that follow each other with the same function are measured together."""
    rounds: int
    quantity: str
    unit: str
    limit: float
    compare: Callable[[float, float], float] | None = None
    """`truediv` if the limit is a factor, `sub` if it is a difference, None if it is absolute."""
    base: str = ""
    """What the limit refers to. If it is not one of the samples, the fastest other one takes its place."""
    reason: str = ""
    """Why the goal is missed."""

    def columns(self, samples: Samples) -> tuple[str, str, str, str]:
        """Return the row of the table."""
        values = {name: [cost[self.quantity] for cost in costs] for name, costs in samples.items()}
        medians = {name: median(numbers) for name, numbers in values.items()}
        value, unit, than = medians["tars-settings"], self.unit, ""
        others = medians.keys() - {"tars-settings"}
        if self.compare and not others:
            return self.what, "", f"{_shorten(value)} {unit}", "No other system is installed"
        if self.compare:
            fastest = min(others, key=medians.__getitem__)
            pairs = zip(values["tars-settings"], values.get(self.base, values[fastest]), strict=True)
            value = median(self.compare(ours, theirs) for ours, theirs in pairs)
            unit, than = ("times", "") if self.compare is truediv else (f"{unit} more", "than ")
        goal = f"at most {self.limit:g} {unit} {than}{self.base}".strip()
        missed = f"Missed: {self.reason}" if value > self.limit else ""
        return self.what, goal, f"{_shorten(value)} {unit}", ". ".join(filter(None, [self._details(samples), missed]))

    def _details(self, samples: Samples) -> str:
        """Return the results of all systems. The processor time is in brackets beside the time."""
        parts = []
        for name, costs in samples.items():
            parts.append(f"{name} {_shorten(median(cost[self.quantity] for cost in costs))}")
            if self.quantity == "time":
                parts[-1] += f" ({_shorten(median(cost['processor'] for cost in costs))})"
        return f"{', '.join(parts)} {self.unit}" if len(parts) > 1 else ""


def _shorten(value: float) -> str:
    return f"{value:,.0f}" if value >= 10 else f"{value:.2g}"


_IN_PYTHON = "a worker verifies, merges and validates in Python, with cold CPU caches after being idle"
_CORES = "a worker verifies, merges and validates in Python, and all workers share two cores"
_ROUND_TRIPS = "a worker reads the trust document, then the journals, then confirms that nothing is missing"
_MODULES = "the modules that decrypt, verify and merge the local cache must be imported"
_DISK = "half of the time goes to writing the new values so that they survive a power loss"
_REPORTS = "workers report only after all others on their host had time to take the values"
_ATTRIBUTES = "these are two attributes"
_SIMULATOR = "all simulated workers run in one process and do not fit in the CPU caches"
_COMMANDS = "half of the time loads the libraries for MQTT and cryptography"

push_1000 = partial(measure_pushes, size=1000)
push_to_10, push_to_50 = partial(measure_pushes, workers=10), partial(measure_pushes, workers=50)
join_1000 = partial(measure_joins, size=1000)
type_get = partial(measure_command, line=f"get {SERVICE} {KEY}")
type_push = partial(measure_command, line=f"push {SERVICE} {KEY}=VALUE")
type_help, press_tab = partial(measure_command, line="--help"), partial(measure_command, line="TAB")

# fmt: off
GOALS = [
    Goal("Reading ``live.current.x``", measure_reads, 10, "ns", "ns", 1.1, truediv, "a pydantic attribute",
         _ATTRIBUTES),
    Goal("Startup without the network", measure_starts, 30, "time", "ms", 20, sub, "pydantic-settings", _MODULES),
    Goal("Delivery to one worker",
         measure_pushes, 50, "time", "ms", 1.6, truediv, "bare worker", _IN_PYTHON),
    Goal("Worker CPU time per push, including the disk write",
         measure_pushes, 50, "processor", "ms", 4, reason=_DISK),
    Goal("Worker CPU time per push, 1,000 settings", push_1000, 20, "processor", "ms", 7, reason=_IN_PYTHON),
    Goal("Delivery to the last of 10 workers", push_to_10, 30, "time", "ms", 1.6, truediv, "bare worker", _CORES),
    Goal("Delivery to the last of 50 workers", push_to_50, 10, "time", "ms", 1.6, truediv, "bare worker", _CORES),
    Goal("``Fleet.push`` until one worker acknowledges", measure_answers, 20, "time", "ms", 50, reason=_REPORTS),
    Goal("``tars-settings get``, wall time",
         type_get, 20, "time", "ms", 8, truediv, "bare interpreter startup", _COMMANDS),
    Goal("``tars-settings push``, including the acknowledgement",
         type_push, 20, "time", "ms", 8, truediv, "bare interpreter startup", _COMMANDS),
    Goal("``tars-settings --help``", type_help, 20, "time", "ms", 11, truediv, "bare interpreter startup", _COMMANDS),
    Goal("Shell completion", press_tab, 20, "time", "ms", 8, truediv, "bare interpreter startup", _COMMANDS),
    Goal("Joining, 50 settings",
         measure_joins, 30, "time", "ms", 1.1, truediv, "the fastest other system", _ROUND_TRIPS),
    Goal("Joining, 1,000 settings",
         join_1000, 20, "time", "ms", 1, truediv, "the fastest other system", _ROUND_TRIPS),
    Goal("Worker memory", measure_memory, 5, "memory", "MB", 8, sub, "pydantic-settings and paho"),
    Goal("Idle worker, CPU", measure_idle, 30, "processor", "% of a core", 0.1),
    Goal("Idle worker, network", measure_idle, 30, "network", "bytes/s", 100),
    Goal("Idle worker, disk", measure_idle, 30, "disk", "bytes/s", 0),
    Goal("Bytes received per push", measure_idle, 30, "push", "bytes", 1500),
    Goal("Events per worker, 100,000 simulated workers",
         measure_growth, 100, "events", "events", 1.1, truediv, "a fleet of 1,000"),
    Goal("CPU time per worker, 100,000 simulated workers",
         measure_growth, 100, "processor", "ms", 1.1, truediv, "a fleet of 1,000", _SIMULATOR),
]
# fmt: on

MEASUREMENTS = [list(goals) for _, goals in groupby(GOALS, attrgetter("measure"))]


def measure(number: int, is_quick: bool) -> list[tuple[str, str, str, str]]:
    """Return the rows of one measurement, which has a process of its own."""
    sys.stderr = open(os.devnull, "w")  # noqa: SIM115 - Clients complain when their server ends.
    goals = MEASUREMENTS[number]
    _, measure, rounds, *_ = goals[0]
    with TemporaryDirectory(ignore_cleanup_errors=True) as directory:  # A client may still write.
        samples = measure(Path(directory), max(1, rounds // 10) if is_quick else rounds)
    return [goal.columns(samples) for goal in goals]
