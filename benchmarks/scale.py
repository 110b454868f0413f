"""The CPU time that an operator's commands need for a very large service."""

import json
import os
import signal
from contextlib import closing
from itertools import count
from pathlib import Path
from resource import RUSAGE_CHILDREN, getrusage

from benchmarks.crowd import BROKER_OPTIONS, Crowd, record_template
from benchmarks.report import Figures, Options, Row, take_turns
from benchmarks.settings_classes import KEY
from benchmarks.systems import TarsSettings
from benchmarks.workload import COMMAND, SERVICE, TIMEOUT_S, run
from tests.support.processes import fork


def measure(directory: Path, options: Options) -> list[Row]:
    size, values = 1_000 if options.is_quick else 30_000, count(2)
    with closing(TarsSettings(directory, is_small=options.is_small, broker_options=BROKER_OPTIONS)) as system:

        def command(field: str, *arguments: str) -> Figures:
            """Return the CPU seconds of a command, whose JSON output must list every worker in *field*."""
            before_s = sum(getrusage(RUSAGE_CHILDREN)[:2])
            output = run([COMMAND, *arguments, "--json"], system.environment("laptop"))
            assert (found := len(json.loads(output)[field])) == size, f"{arguments[0]} lists {found} of {size} workers"
            return [sum(getrusage(RUSAGE_CHILDREN)[:2]) - before_s]

        cases = {
            "status": lambda: command("workers", "status"),
            "push": lambda: command("applied", "push", SERVICE, f"{KEY}={next(values)}", f"--timeout={TIMEOUT_S}s"),
        }
        crowd = Crowd(system, record_template(system), SERVICE)
        run([COMMAND, "get", SERVICE, KEY], system.environment("laptop"))  # Fills the operator's cache.
        crowd.join(size)
        pid = fork(crowd.serve)
        try:
            cpu = take_turns(cases, 1, warm_ups=0)
        finally:
            os.kill(pid, signal.SIGKILL)
            os.waitpid(pid, 0)
    metric = f"Operator CPU time of ``status`` / ``push``, with {size:,} workers"
    return [Row(metric, "s", [*cpu["status"], *cpu["push"]])]
