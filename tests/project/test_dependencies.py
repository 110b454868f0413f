"""Which releases of other libraries `pyproject.toml` allows."""

import ast
import re
import sys
import tomllib
from configparser import ConfigParser
from importlib.metadata import packages_distributions, version
from pathlib import Path

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name
from packaging.version import Version

from tests.project.lowest_versions import find_mismatches

ROOT = Path(__file__).parents[2]
EXTRA_OF = {"cli": "cli", "ui": "ui", "testing/plugin.py": "test", "integrations/celery.py": "test"}
"""The extra whose packages a part of the library may also import. Only its users load a plugin or an integration."""

REPAIRED = [
    ("PyNaCl", "1.6.2", "CVE-2025-69277"),
    ("starlette", "1.3.1", "CVE-2026-48710, CVE-2026-48818, CVE-2026-54282, CVE-2026-54283"),
    ("pydantic-settings", "2.14.2", "GHSA-4xgf-cpjx-pc3j"),
    ("click", "8.3.3", "CVE-2026-7246"),
]
"""The first release without these weaknesses. Add a line for each new advisory, and raise the bound."""


@pytest.mark.parametrize(("name", "repaired", "advisories"), REPAIRED)
def test_no_release_with_a_known_weakness_is_allowed(name: str, repaired: str, advisories: str) -> None:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    texts = [
        *project["dependencies"],
        *project["optional-dependencies"]["cli"],
        *project["optional-dependencies"]["ui"],
    ]
    (bounds,) = [requirement.specifier for requirement in map(Requirement, texts) if requirement.name == name]
    lowest = [Version(bound.version) for bound in bounds if bound.operator == ">="]
    assert lowest >= [Version(repaired)], advisories


def imported_modules(path: Path) -> set[str]:
    nodes = list(ast.walk(ast.parse(path.read_bytes())))
    names = [alias.name for node in nodes if isinstance(node, ast.Import) for alias in node.names]
    names += [node.module for node in nodes if isinstance(node, ast.ImportFrom) and node.module]
    return {name.partition(".")[0] for name in names} - sys.stdlib_module_names - {"tars_settings"}


def test_every_imported_package_is_declared_with_a_lower_bound() -> None:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    distributions, package, undeclared = packages_distributions(), ROOT / "tars_settings", []
    for path in package.rglob("*.py"):
        extras = [extra for part, extra in EXTRA_OF.items() if path.is_relative_to(package / part)]
        texts = project["dependencies"] + [text for extra in extras for text in project["optional-dependencies"][extra]]
        declared = {
            canonicalize_name(requirement.name)
            for requirement in map(Requirement, texts)
            if any(bound.operator == ">=" for bound in requirement.specifier)
        }
        undeclared += [
            f"{path.relative_to(ROOT)} imports {module}"
            for module in imported_modules(path)
            if declared.isdisjoint(map(canonicalize_name, distributions.get(module, [module])))
        ]
    assert undeclared == []


def test_ci_tests_each_minor_version_of_paho_that_is_allowed() -> None:
    """When paho releases a minor version, add an environment like `paho21` for the one before it."""
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    (paho,) = [it for it in map(Requirement, project["dependencies"]) if it.name == "paho-mqtt"]
    older = ["1.6.1", *(f"2.{minor}.0" for minor in range(Version(version("paho-mqtt")).minor))]
    tox = ConfigParser(interpolation=None)
    tox.read(ROOT / "tox.ini")
    *before_newest, newest = tox["tox"]["env_list"].split(", ")
    pins = " ".join(tox.get(f"testenv:{name}", "deps", fallback="") for name in before_newest)
    assert newest == "py"
    assert set(paho.specifier.filter(older)) <= set(re.findall(r"paho-mqtt==(\S+)", pins))


def test_a_dependency_above_its_minimum_fails_the_lowest_environment() -> None:
    assert find_mismatches([f"pytest>={pytest.__version__},<99"]) == []
    assert find_mismatches(["pytest>=1.0"]) == [f"pytest is {pytest.__version__}, not 1.0"]
