"""Measure the table in docs/reference/performance.rst and write it to benchmarks/results.rst. Needs Linux."""

import argparse
import os
import shutil
import sys
import time
from concurrent.futures import ProcessPoolExecutor
from importlib import import_module
from importlib.util import find_spec
from multiprocessing import get_context
from pathlib import Path
from tempfile import TemporaryDirectory

from benchmarks.report import Options, format_report

RESULTS = Path(__file__).parent / "results.rst"
PARTS = ("latency", "network", "processes", "application", "scale", "metered")
PROGRAMS = ("etcd", "etcdctl", "mosquitto", "openssl")
INSTALL = """Install the programs from Debian or conda-forge:
    sudo apt install etcd-server etcd-client mosquitto openssl
    micromamba create -p DIR -c conda-forge etcd mosquitto openssl  # then add DIR/bin and DIR/sbin to PATH
`tox -e bench` installs the Python packages."""


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m benchmarks", description=__doc__)
    parser.add_argument("--quick", action="store_true", help="run one round with small fleets, and write no file")
    parser.add_argument("--only", choices=PARTS, help="run one part, and write no file")
    parser.add_argument("--small", action="store_true", help="use a class of 50 integers, and write no file")
    arguments = parser.parse_args()
    os.environ["PATH"] += ":/usr/sbin"
    missing = [name for name in PROGRAMS if not shutil.which(name)]
    missing += [name for name in ("etcd_client", "pytest") if not find_spec(name)]
    if missing:
        sys.exit(f"error: not installed: {', '.join(missing)}\n{INSTALL}")

    options = Options(is_quick=arguments.quick, is_small=arguments.small)
    load, rows = os.getloadavg()[0], []
    for part in [arguments.only] if arguments.only else PARTS:
        start_s = time.monotonic()
        # Each part forks workers, so it needs a process without the threads of an earlier part.
        with TemporaryDirectory(prefix="benchmark-") as directory, ProcessPoolExecutor(1, get_context("spawn")) as pool:
            rows += pool.submit(import_module(f"benchmarks.{part}").measure, Path(directory), options).result()
        print(f"{part}: {time.monotonic() - start_s:.0f} s", file=sys.stderr, flush=True)
    report = format_report(rows, load)
    print(report)
    if not (arguments.quick or arguments.only or arguments.small):
        RESULTS.write_text(report)
        print("Wrote benchmarks/results.rst. To update the docs, run: python docs/tools/write_reference.py")


if __name__ == "__main__":
    main()
