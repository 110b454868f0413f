"""The options of a run, its rounds and medians, and the published table."""

import os
import platform
import re
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from importlib.metadata import version
from pathlib import Path
from statistics import median
from typing import NamedTuple

Figures = Sequence[float]


class Options(NamedTuple):
    """What the command line tells each part of the benchmark."""

    is_quick: bool
    is_small: bool
    """Whether workers join a class of 50 integers, instead of an instance of the class with 300 settings."""


class Row(NamedTuple):
    """One row of the table. A row can hold several related figures, in the same order in each column."""

    metric: str
    unit: str
    ours: Figures
    etcd: Figures = ()
    baseline: Figures = ()
    baseline_name: str = ""
    decimals: int = 0
    """The decimal places of figures from 10 up. Smaller figures have two significant digits."""


def take_turns(cases: Mapping[str, Callable[[], Figures]], rounds: int, warm_ups: int = 1) -> dict[str, Figures]:
    """Return the medians of each case's figures. The cases alternate, so that a change in load affects all of them."""
    samples: dict[str, list[Figures]] = {name: [] for name in cases}
    for _ in range(warm_ups + rounds):
        for name, measure in cases.items():
            samples[name].append(measure())
    return {name: [*map(median, zip(*figures[warm_ups:], strict=True))] for name, figures in samples.items()}


def format_report(rows: Sequence[Row], load: float) -> str:
    """Return the table and its hardware line as reStructuredText. *load* is the load average before the run."""
    lines = [".. list-table::", "   :header-rows: 1", "   :widths: 36 16 20 28", ""]
    for first, *others in [("Metric", "tars-settings", "etcd", "Baseline"), *map(_cells, rows)]:
        lines += [f"   * - {first}", *(f"     - {cell}".rstrip() for cell in others)]
    return "\n".join([*lines, "", *_describe_setup(load), ""])


def _cells(row: Row) -> tuple[str, ...]:
    def compare(figures: Figures) -> str:
        pairs = zip(row.ours, figures, strict=True)
        ratios = (_format_ratio(ours / other) if other else "n/a" for ours, other in pairs)
        return f"{_join(figures, row.decimals)}{unit} ({' / '.join(ratios)})"

    unit = f" {row.unit}".rstrip()
    etcd = compare(row.etcd) if row.etcd else ""
    baseline = f"{row.baseline_name}: {compare(row.baseline)}" if row.baseline else ""
    return row.metric, _join(row.ours, row.decimals) + unit, etcd, baseline


def _format_ratio(ratio: float) -> str:
    return f"{ratio:,.{0 if ratio >= 10 else 1}f}\N{MULTIPLICATION SIGN}"


def _join(figures: Figures, decimals: int) -> str:
    return " / ".join(f"{figure:,.{decimals}f}" if figure >= 10 else f"{figure:.2g}" for figure in figures)


def _describe_setup(load: float) -> Iterator[str]:
    cpu = re.search(r"model name\s*: (.+)", Path("/proc/cpuinfo").read_text())
    memory_gib = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") / 2**30
    file_system = _output("df", "--output=fstype", tempfile.gettempdir()).split()[-1]
    yield (
        f"Measured on {time.strftime('%Y-%m-%d')} with ``./.ci/run -e bench`` on {len(os.sched_getaffinity(0))} cores"
        f" of {cpu[1] if cpu else platform.machine()}, {memory_gib:.0f} GiB of memory,"
    )
    yield f"Linux {platform.release()} and {file_system}. The load average before the run was {load:.1f}."
    yield (
        f"Versions: tars-settings {version('tars-settings')}, Python {platform.python_version()},"
        f" mosquitto {_version('mosquitto', '-h')}, etcd {_version('etcd', '--version')},"
        f" etcd-client-py {version('etcd-client-py')}."
    )


def _version(*command: str) -> str:
    return re.findall(r"\d+\.\d+\.\d+", _output(*command))[0]


def _output(*command: str) -> str:
    return subprocess.run(command, capture_output=True, text=True, check=False).stdout
