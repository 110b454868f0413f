"""Measure the table in docs/reference/performance.rst: `python -m benchmarks`. It takes about ten minutes."""

import argparse
import csv
import os
from functools import partial
from multiprocessing import get_context
from pathlib import Path

from benchmarks.goals import MEASUREMENTS, measure
from benchmarks.measuring import INSTALLED
from benchmarks.peers import PEERS

TABLE = Path(__file__).parent / "performance.csv"


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m benchmarks", description=__doc__)
    parser.add_argument(
        "--quick", action="store_true", help="measure a tenth of the rounds, and do not change the table"
    )
    is_quick = parser.parse_args().quick
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)  # The first round compiles all modules.
    for name, peer in PEERS.items():
        if name not in INSTALLED:
            print(f"{name} is left out. To include it: {peer.install}")
    table = [("Metric", "Goal", "Measured", "Details")]
    # A new process for each, so that none of them inherits threads or memory from another.
    with get_context("spawn").Pool(1, maxtasksperchild=1) as pool:
        for rows in pool.imap(partial(measure, is_quick=is_quick), range(len(MEASUREMENTS))):
            table += rows
            for row in rows:
                print(*row, sep="\n    ", flush=True)
    if not is_quick:
        with TABLE.open("w", newline="") as file:
            csv.writer(file).writerows(table)


if __name__ == "__main__":
    main()
