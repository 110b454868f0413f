"""What the library costs inside a running application."""

import subprocess
import sys
import time
from collections.abc import Callable
from functools import partial
from itertools import count
from pathlib import Path
from typing import Any

from benchmarks.report import Figures, Options, Row, take_turns
from benchmarks.request_cost import measure_requests
from tests.support.brokers import Mosquitto
from tests.support.fleets import BrokerFleet
from tests.support.waiting import wait_for_worker

SETTINGS = 72
DOTENV_LINES = 600
SETTLE_S = 0.3
"""Long enough for a worker to save a push."""
WORKER = f"""
import sys, time
from pydantic import create_model
from tars_settings import Settings, join
class Base(Settings, service="speech", env_file=sys.argv[1], extra="ignore"):
    pass
with join(create_model("Speech", __base__=Base, **{{f"option_{{n}}": (int, 0) for n in range({SETTINGS})}})()):
    for _ in sys.stdin:
        print(time.process_time(), flush=True)
"""


def measure(directory: Path, options: Options) -> list[Row]:
    rounds = 1 if options.is_quick else 15
    return [_measure_query(directory, rounds), *measure_requests(rounds)]


def _measure_query(directory: Path, rounds: int) -> Row:
    """Compare a query of all values with a push, on a worker whose other settings all come from a shared file."""
    dotenv = directory / "shared.env"
    dotenv.write_text("".join(f"# About option {n}\nOPTION_{n}={n}\n" for n in range(1, DOTENV_LINES // 2 + 1)))
    with Mosquitto() as broker:
        fleet, values = BrokerFleet(broker, directory), count(1)
        command, pipe = [sys.executable, "-c", WORKER, str(dotenv)], subprocess.PIPE
        with (
            subprocess.Popen(command, env=fleet.environment("pi"), stdin=pipe, stdout=pipe, bufsize=0) as worker,
            fleet.operator() as operator,
        ):
            wait_for_worker(operator, "speech")

            def query() -> None:
                assert len(operator.ask(operator.workers())["speech@pi"].settings) == SETTINGS

            def push() -> None:
                assert operator.push("speech", {"option_0": next(values)}).applied

            cpu = take_turns({it.__name__: partial(_worker_cpu_ms, worker, it) for it in (query, push)}, rounds)
    metric = f"Worker CPU per query of all {SETTINGS} values, with a ``.env`` of {DOTENV_LINES} lines"
    return Row(metric, "ms", cpu["query"], (), cpu["push"], "a push")


def _worker_cpu_ms(worker: Any, action: Callable[[], None]) -> Figures:
    worker.stdin.write(b"\n")
    before_s = float(worker.stdout.readline())
    action()
    time.sleep(SETTLE_S)
    worker.stdin.write(b"\n")
    return [(float(worker.stdout.readline()) - before_s) * 1000]
