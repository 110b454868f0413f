"""Run many storms: `python -m tests.simulator`. Repeat one: `python -m tests.simulator --seed 1234 --trace`."""

import argparse
import sys
import time
import traceback
from collections import Counter
from contextlib import ExitStack
from functools import partial
from importlib import import_module
from multiprocessing import get_context
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

from tests.simulator import fleet as today
from tests.simulator import histories
from tests.simulator.releases import MixedFleet, Release
from tests.simulator.storm import FAULTS, Farewell, Rush, Storm, Theft
from tests.support.history import LAST_RELEASE

KINDS = {7: Theft, 8: Rush, 9: Farewell}
"""By the last digit of the seed. All other storms are of the general kind."""
LONG_RUN_STORMS = 200
"""In so many storms, every action must take effect."""

_release: Release | None = None
"""The release that `--with` adds. Its modules cannot be pickled, so the pool's processes inherit it by forking."""


class Outcome(NamedTuple):
    problem: str
    """Why a storm has failed. Empty if it has not."""
    effects: Counter[str]


def run(seed: int, trace: bool = False) -> Counter[str]:
    """Run one storm, and return the effects of its actions. Raises an exception if it breaks a promise."""
    with ExitStack() as stack:
        stack.enter_context(today.shortcuts())
        if _release:
            stack.enter_context(_release.fleet.shortcuts())
        storm = KINDS.get(seed % 10, Storm)(seed, trace, partial(MixedFleet, _release) if _release else today.Fleet)
        storm.run()
        return storm.effects


def try_storm(seed: int) -> Outcome:
    try:
        return Outcome("", run(seed))
    except Exception as error:
        last = traceback.extract_tb(error.__traceback__)[-1]
        return Outcome(f"{type(error).__name__}: {error} ({last.name})", Counter())


def report_effects(effects: Counter[str]) -> bool:
    """Print how often each action has taken effect, and return whether all have."""
    names = sorted(action.__name__ for action in {Storm.push, *FAULTS})
    for name in names:
        print(f"{name}: {effects[name] or 'FAILED, because it never took effect'}")
    return all(effects[name] for name in names)


def main() -> int:
    global _release
    parser = argparse.ArgumentParser(prog="python -m tests.simulator", description=__doc__)
    parser.add_argument("--seed", type=int, help="run this storm only")
    parser.add_argument("--trace", action="store_true", help="print everything that happens in it")
    parser.add_argument("--storms", type=int, default=10_000)
    parser.add_argument("--first", type=int, default=0, help="the first seed")
    parser.add_argument("--histories", action="store_true", help="try all histories of a small fleet, not storms")
    parser.add_argument("--with", dest="version", choices=[LAST_RELEASE], help="add the last release to the fleet")
    arguments = parser.parse_args()
    with TemporaryDirectory() as directory:
        if arguments.version:
            _release = Release(Path(directory))
        if arguments.seed is not None:
            run(arguments.seed, arguments.trace)
            return 0
        if arguments.histories:
            with get_context().Pool() as pool:
                problems = list(filter(None, pool.imap(histories.fails, histories.list_histories(), chunksize=50)))
            print(*problems, f"{len(problems)} histories failed", sep="\n")
            return int(len(problems) > 0)
        started_s, failures = time.monotonic(), 0
        options = f"--with {arguments.version}" if _release else ""
        seeds = range(arguments.first, arguments.first + arguments.storms)
        effects = Counter[str]()
        with get_context("fork" if _release else None).Pool() as pool:
            for seed, (problem, own) in zip(seeds, pool.imap(try_storm, seeds, chunksize=8), strict=True):
                effects += own
                if problem:
                    failures += 1
                    print(f"{problem}\n    python -m tests.simulator --seed {seed} --trace {options}", flush=True)
        print(f"{len(seeds)} storms, {failures} failed, {time.monotonic() - started_s:.0f} s")
    if len(seeds) >= LONG_RUN_STORMS and not report_effects(effects):
        return 1
    return int(failures > 0)


if __name__ == "__main__":
    # Unless they are forked, the pool's processes cannot import functions from a package's `__main__` by that name.
    sys.exit(import_module("tests.simulator.__main__").main())
