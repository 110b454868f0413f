"""What a worker loads and parses. Memory follows from these counts, which do not depend on the host."""

import ast
import importlib
import subprocess
import sys
import sysconfig
from pathlib import Path

import pytest

from tars_settings.settings.fingerprints.digests import digests
from tars_settings.settings.fingerprints.statements import defined_names, outline
from tests.support.fleets import BrokerFleet

NOT_FOR_WORKERS = (
    "tars_settings.fleet",
    "tars_settings.cli",
    "tars_settings.ui",
    "tars_settings.live.work",
    "rich",
    "yaml",
)
WORKER = """
import sys
from tars_settings import Settings, join
class App(Settings, service="app"):
    volume: int = 5
with join(App) as live:
    assert live.wait_until_ready(60)
print(*sys.modules)
"""
APPLICATION = """
import os
from pydantic import field_validator
from tars_settings import Settings

LIMIT = 5
UNRELATED = 6

def unrelated(LIMIT=1):
    return "UNRELATED"

class App(Settings, service="app", env_file="a.env"):
    other: str = "UNRELATED"
    volume: int = os.getenv("LOUDNESS", 1)

    @field_validator("volume")
    @classmethod
    def limit(cls, value):
        return min(value, LIMIT)
"""


@pytest.mark.new_interpreter
def test_a_worker_imports_only_what_it_needs(fleet: BrokerFleet) -> None:
    environment = {"PYTHONPATH": str(Path(__file__).parents[2]), **fleet.environment("pi")}
    done = subprocess.run([sys.executable, "-c", WORKER], env=environment, capture_output=True, text=True, check=True)
    modules = done.stdout.split()
    assert set(modules).isdisjoint(NOT_FOR_WORKERS)


def test_digests_parse_only_the_statements_that_they_cover(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "footprint_app.py").write_text(APPLICATION)
    monkeypatch.syspath_prepend(tmp_path)
    model = importlib.import_module("footprint_app").App
    parsed, parse = list[str](), ast.parse
    with monkeypatch.context() as patch:
        patch.setattr(ast, "parse", lambda source: parsed.append(source) or parse(source))
        found = digests(model).code
    del sys.modules["footprint_app"]
    assert found.keys() == {"field:volume", "default:volume", "files"}
    assert "LIMIT = 5" in parsed
    assert "UNRELATED" not in "".join(parsed)


@pytest.mark.parametrize("name", ["tokenize", "string", "smtplib", "ipaddress"])
def test_an_outline_agrees_with_the_syntax_tree_of_the_module(name: str) -> None:
    path = Path(sysconfig.get_path("stdlib"), name)
    source = (path / "__init__.py" if path.is_dir() else path.with_suffix(".py")).read_text("utf-8")
    body, lines, expected = ast.parse(source).body, source.split("\n"), dict[str, list[str]]()
    for node in body:
        for target in defined_names(node):
            expected.setdefault(target, []).append("\n".join(lines[node.lineno - 1 : node.end_lineno]))
    assert {target: outline(source).assignments(target) for target in expected} == expected
    assert outline(source).classes.keys() == {node.name for node in body if isinstance(node, ast.ClassDef)}
