"""Run many storms: `python -m tests.simulator`. Repeat one: `python -m tests.simulator --seed 1234 --trace`."""

import argparse
import sys
import time
import traceback
from collections import Counter
from contextlib import ExitStack
from importlib import import_module
from multiprocessing import get_context
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

from tests.simulator import fleet as today
from tests.simulator import histories
from tests.simulator.releases import RELEASES, MixedFleet, Release
from tests.simulator.storm import FAULTS, FIRST_RELEASE, Farewell, Rush, Storm, Theft
from tests.support.history import VERSIONS

KINDS = {7: Theft, 8: Rush, 9: Farewell}
"""By the last digit of the seed. All other storms are of the general kind."""
LONG_RUN_STORMS = 200
"""In so many storms, every action must take effect."""


class Outcome(NamedTuple):
    problem: str
    """Why a storm has failed. Empty if it has not."""
    effects: Counter[str]


def run(seed: int, trace: bool = False) -> Counter[str]:
    """Run one storm, and return the effects of its actions. Raises an exception if it breaks a promise."""
    with ExitStack() as stack:
        for fleet in (today, *(release.fleet for release in RELEASES)):
            stack.enter_context(fleet.shortcuts())
        storm = KINDS.get(seed % 10, Storm)(seed, trace, MixedFleet if RELEASES else today.Fleet)
        storm.run()
        return storm.effects


def try_storm(seed: int) -> Outcome:
    try:
        return Outcome("", run(seed))
    except Exception as error:
        last = traceback.extract_tb(error.__traceback__)[-1]
        return Outcome(f"{type(error).__name__}: {error} ({last.name})", Counter())


def report_effects(effects: Counter[str], versions: list[str]) -> bool:
    """Print how often each action has taken effect, and return whether all have."""
    actions = {Storm.push, *FAULTS}
    if FIRST_RELEASE in versions:
        actions.remove(Storm.push_with_huge_epoch)
    names = sorted(action.__name__ for action in actions)
    for name in names:
        print(f"{name}: {effects[name] or 'FAILED, because it never took effect'}")
    return all(effects[name] for name in names)


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.simulator", description=__doc__)
    parser.add_argument("--seed", type=int, help="run this storm only")
    parser.add_argument("--trace", action="store_true", help="print everything that happens in it")
    parser.add_argument("--storms", type=int, default=10_000)
    parser.add_argument("--first", type=int, default=0, help="the first seed")
    parser.add_argument("--histories", action="store_true", help="try all histories of a small fleet, not storms")
    parser.add_argument(
        "--with", dest="versions", nargs="+", choices=VERSIONS, default=[], help="earlier releases in the same fleet"
    )
    arguments = parser.parse_args()
    with TemporaryDirectory() as directory:
        RELEASES.extend(Release(version, Path(directory)) for version in arguments.versions)
        if arguments.seed is not None:
            run(arguments.seed, arguments.trace)
            return 0
        if arguments.histories:
            with get_context().Pool() as pool:
                problems = list(filter(None, pool.imap(histories.fails, histories.list_histories(), chunksize=50)))
            print(*problems, f"{len(problems)} histories failed", sep="\n")
            return int(len(problems) > 0)
        started_s, failures, options = time.monotonic(), 0, " ".join(["--with", *arguments.versions] * bool(RELEASES))
        seeds = range(arguments.first, arguments.first + arguments.storms)
        effects = Counter[str]()
        with get_context("fork" if RELEASES else None).Pool() as pool:
            for seed, (problem, own) in zip(seeds, pool.imap(try_storm, seeds, chunksize=8), strict=True):
                effects += own
                if problem:
                    failures += 1
                    print(f"{problem}\n    python -m tests.simulator --seed {seed} --trace {options}", flush=True)
        print(f"{len(seeds)} storms, {failures} failed, {time.monotonic() - started_s:.0f} s")
    if len(seeds) >= LONG_RUN_STORMS and not report_effects(effects, arguments.versions):
        return 1
    return int(failures > 0)


if __name__ == "__main__":
    # Unless they are forked, the pool's processes cannot import functions from a package's `__main__` by that name.
    sys.exit(import_module("tests.simulator.__main__").main())
