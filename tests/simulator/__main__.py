"""Run many storms: `python -m tests.simulator`. Repeat one: `python -m tests.simulator --seed 1234 --trace`."""

import argparse
import sys
import time
import traceback
from contextlib import ExitStack
from importlib import import_module
from multiprocessing import get_context
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.simulator import fleet as today
from tests.simulator import histories
from tests.simulator.releases import RELEASES, MixedFleet, Release
from tests.simulator.storm import Farewell, Rush, Storm, Theft
from tests.support.history import VERSIONS

KINDS = {7: Theft, 8: Rush, 9: Farewell}
"""By the last digit of the seed. All other storms are of the general kind."""


def run(seed: int, trace: bool = False) -> None:
    """Run one storm. Raises an exception if it breaks a promise."""
    with ExitStack() as stack:
        for fleet in (today, *(release.fleet for release in RELEASES)):
            stack.enter_context(fleet.shortcuts())
        KINDS.get(seed % 10, Storm)(seed, trace, MixedFleet if RELEASES else today.Fleet).run()


def fails(seed: int) -> str:
    """Return why a storm fails; an empty text if it does not."""
    try:
        run(seed)
    except Exception as error:
        last = traceback.extract_tb(error.__traceback__)[-1]
        return f"{type(error).__name__}: {error} ({last.name})"
    return ""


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
        with get_context("fork" if RELEASES else None).Pool() as pool:
            for seed, problem in zip(seeds, pool.imap(fails, seeds, chunksize=8), strict=True):
                if problem:
                    failures += 1
                    print(f"{problem}\n    python -m tests.simulator --seed {seed} --trace {options}", flush=True)
        print(f"{len(seeds)} storms, {failures} failed, {time.monotonic() - started_s:.0f} s")
    return int(failures > 0)


if __name__ == "__main__":
    # Unless they are forked, the pool's processes cannot import functions from a package's `__main__` by that name.
    sys.exit(import_module("tests.simulator.__main__").main())
