"""The time from an operator's call on an open connection until workers apply and acknowledge a change."""

import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from functools import partial
from itertools import count
from pathlib import Path

from benchmarks.report import Figures, Row, take_turns
from benchmarks.systems import Bare, Etcd, TarsSettings
from benchmarks.workload import Workers

SYSTEMS = {"ours": TarsSettings, "etcd": Etcd, "bare": Bare}
SETTLE_S = 0.25
"""How long workers get to save a change before the next system has its turn."""


def measure(directory: Path, is_quick: bool) -> list[Row]:
    with ExitStack() as stack:
        groups = {}
        for size in (1, 50):
            for name, start in SYSTEMS.items():
                (home := directory / f"{name}-{size}").mkdir()
                system = stack.enter_context(closing(start(home)))
                groups[name, size] = system, stack.enter_context(closing(Workers(system, size)))
        cases = {}
        for (name, size), (system, workers) in groups.items():
            workers.wait(1)
            cases[name, size] = partial(_push, system.connect(size), workers, count(2), SETTLE_S + 0.005 * size)
        one = take_turns({name: cases[name, 1] for name in SYSTEMS}, 1 if is_quick else 25)
        fifty = take_turns({name: cases[name, 50] for name in SYSTEMS}, 1 if is_quick else 9)
        idle = _idle_cpu({name: groups[name, 1][1] for name in SYSTEMS}, 1 if is_quick else 5)

    applied, acknowledged, cpu = ([[one[name][n]] for name in SYSTEMS] for n in range(3))
    cpu = [[*per_push, idle[name]] for name, per_push in zip(SYSTEMS, cpu, strict=True)]
    last = [fifty[name][:1] for name in SYSTEMS]
    return [
        Row("``Fleet.push``, call to applied", "ms", *applied, "bare worker"),
        Row("``Fleet.push``, call to acknowledged", "ms", *acknowledged[:2], applied[0], "call to applied"),
        Row("``Fleet.push``, call to applied by the last of 50 workers", "ms", *last, "bare worker"),
        Row("Worker CPU time per push / per idle minute", "ms", *cpu, "bare worker"),
    ]


def _push(push: Callable[[int], None], workers: Workers, values: Iterator[int], settle_s: float) -> Figures:
    """Return the milliseconds until all workers applied a value, until they acknowledged it, and of their CPU time."""
    value, cpu_ms, start_ns = next(values), workers.cpu_ms(), time.monotonic_ns()
    push(value)
    acknowledged_ns = time.monotonic_ns()
    time.sleep(settle_s)
    return (workers.wait(value) - start_ns) / 1e6, (acknowledged_ns - start_ns) / 1e6, workers.cpu_ms() - cpu_ms


def _idle_cpu(groups: dict[str, Workers], duration_s: float) -> dict[str, float]:
    """Return the milliseconds of CPU time per minute that idle workers use."""
    before_ms = {name: workers.cpu_ms() for name, workers in groups.items()}
    time.sleep(duration_s)
    return {name: (workers.cpu_ms() - before_ms[name]) * 60 / duration_s for name, workers in groups.items()}
