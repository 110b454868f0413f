"""Random schedules of threads: whatever their order, what the library reports must be what the application holds.

Each seed runs every scenario once, with a broker of its own. To repeat a failure, run its seed several times::

    python -m tests.long.schedules --seed 7 --scenario reload --repeat

To check a release, put its package first on the path. `-P` keeps the working directory from coming before it::

    mkdir /tmp/release && git archive 71e32e5 tars_settings | tar x -C /tmp/release
    PYTHONPATH=/tmp/release:. python -P -m tests.long.schedules
"""

import argparse
import multiprocessing
import sys
from collections import Counter
from concurrent.futures import ProcessPoolExecutor
from itertools import chain

from tests.long.schedules.promises import AVOIDED_RACES, AcceptedRace
from tests.long.schedules.runs import SCENARIOS, Outcome, run_for
from tests.long.schedules.schedule import PACKAGE


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seed", type=int, default=0, help="begin with this seed")
    parser.add_argument("--repeat", action="store_true", help="keep to the first seed")
    parser.add_argument("--seconds", type=float, default=60, help="begin no further run after this time")
    parser.add_argument("--scenario", nargs="+", choices=SCENARIOS, default=list(SCENARIOS), help="run only these")
    parser.add_argument("--processes", type=int, default=6, help="how many runs at once; a run mostly pauses")
    return parser.parse_args()


def run_in_processes(options: argparse.Namespace) -> list[Outcome]:
    with ProcessPoolExecutor(options.processes, multiprocessing.get_context("fork")) as pool:
        shares = []
        for index in range(options.processes):
            first_seed, step = (options.seed, 0) if options.repeat else (options.seed + index, options.processes)
            shares.append(pool.submit(run_for, options.seconds, options.scenario, first_seed, step))
        return list(chain.from_iterable(share.result() for share in shares))


def print_summary(outcomes: list[Outcome]) -> None:
    accepted = Counter(chain.from_iterable(outcome.accepted for outcome in outcomes))
    print("\nAccepted races:")
    for race in AcceptedRace:
        print(f"  {race.value} (met: {accepted[race]})")
    for description in AVOIDED_RACES:
        print(f"  {description} (not provoked)")

    broken = Counter(f"{outcome.scenario}: {outcome.broken}" for outcome in outcomes if outcome.broken)
    print(f"\n{broken.total()} of {len(outcomes)} runs broke a promise.")
    for promise, runs in broken.most_common():
        print(f"{runs:4}  {promise}")


def main() -> None:
    options = parse_options()
    print(f"Checking {PACKAGE}", flush=True)
    outcomes = run_in_processes(options)
    print_summary(outcomes)
    sys.exit(1 if any(outcome.broken for outcome in outcomes) else 0)


if __name__ == "__main__":
    main()
