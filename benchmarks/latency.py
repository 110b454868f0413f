"""The time from an operator's call on an open connection until workers apply a change, and their CPU time."""

import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from functools import partial
from itertools import count
from pathlib import Path

from benchmarks.local_sources import VARIABLES, Rebuild
from benchmarks.report import Figures, Options, Row, take_turns
from benchmarks.systems import Bare, Etcd, TarsSettings, WithLocalSources
from benchmarks.workload import Workers

SYSTEMS = {"ours": TarsSettings, "etcd": Etcd, "bare": Bare}
GROUPS = {1: SYSTEMS | {"local": WithLocalSources}, 50: SYSTEMS}
"""The systems that run with each number of workers."""
SETTLE_S = 0.25
"""How long workers get to save a change before the next system has its turn."""


def measure(directory: Path, options: Options) -> list[Row]:
    with ExitStack() as stack:
        groups = {}
        for size, systems in GROUPS.items():
            for name, start in systems.items():
                (home := directory / f"{name}-{size}").mkdir()
                system = stack.enter_context(closing(start(home, is_small=options.is_small)))
                groups[name, size] = system, stack.enter_context(closing(Workers(system, size)))
        cases = {}
        for (name, size), (system, workers) in groups.items():
            workers.wait(1)
            cases[name, size] = partial(_push, system.connect(size), workers, count(2), SETTLE_S + 0.005 * size)
        rebuild = {"rebuild": Rebuild(directory, is_small=options.is_small).measure}
        one = take_turns({name: cases[name, 1] for name in GROUPS[1]} | rebuild, 1 if options.is_quick else 25)
        fifty = take_turns({name: cases[name, 50] for name in SYSTEMS}, 1 if options.is_quick else 9)

    applied = [one[name][:1] for name in SYSTEMS]
    cpu = [one[name][1:] for name in SYSTEMS]
    last = [fifty[name][:1] for name in SYSTEMS]
    return [
        Row("``Fleet.push``, call to applied", "ms", *applied, "bare worker"),
        Row("``Fleet.push``, call to applied by the last of 50 workers", "ms", *last, "bare worker"),
        Row("Worker CPU time per push", "ms", *cpu, "bare worker"),
        Row(
            f"The same with {VARIABLES} environment variables and a ``.env`` file",
            "ms",
            one["local"][1:],
            baseline=one["rebuild"],
            baseline_name="building the class again with pydantic-settings",
        ),
    ]


def _push(push: Callable[[int], None], workers: Workers, values: Iterator[int], settle_s: float) -> Figures:
    """Return the milliseconds until all workers applied a value, and those of their mean CPU time."""
    value, cpu_ms, start_ns = next(values), workers.cpu_ms(), time.monotonic_ns()
    push(value)
    time.sleep(settle_s)
    return (workers.wait(value) - start_ns) / 1e6, workers.cpu_ms() - cpu_ms
