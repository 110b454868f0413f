"""Fail unless each dependency, also of `cli` and `ui`, is installed at its minimum. `tox -e lowest` runs this first."""

import sys
import tomllib
from collections.abc import Iterable
from importlib.metadata import version
from pathlib import Path

from packaging.requirements import Requirement
from packaging.version import Version


def find_mismatches(requirements: Iterable[str]) -> list[str]:
    mismatches = []
    for requirement in map(Requirement, requirements):
        (minimum,) = [bound.version for bound in requirement.specifier if bound.operator == ">="]
        installed = version(requirement.name)
        if Version(installed) != Version(minimum):
            mismatches.append(f"{requirement.name} is {installed}, not {minimum}")
    return mismatches


if __name__ == "__main__":
    project = tomllib.loads((Path(__file__).parents[2] / "pyproject.toml").read_text())["project"]
    extras = project["optional-dependencies"]
    if mismatches := find_mismatches([*project["dependencies"], *extras["cli"], *extras["ui"]]):
        sys.exit(f"{'; '.join(mismatches)}. Run tox with tox-uv, or pin the minimum under `lowest` in tox.ini.")
