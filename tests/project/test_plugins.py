"""The plugins that keep a release run from passing without having tested."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]


def run_pytest(directory, source, *arguments, **variables):
    (directory / "test_example.py").write_text(f"import pytest\n{source}")
    environment = os.environ | {"PYTHONPATH": str(ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"} | variables
    command = [sys.executable, "-m", "pytest", *arguments]
    return subprocess.run(command, cwd=directory, env=environment, capture_output=True, text=True, check=False)


@pytest.mark.parametrize(
    ("source", "environment", "passes"),
    [
        ("def test(): pytest.skip('needs a miracle')", "", True),
        ("def test(): pytest.skip('needs a miracle')", "full", False),
        ("pytest.importorskip('miracle')", "full", False),
        ("@pytest.mark.skip('needs uwsgi')\ndef test(): pass", "full", True),
        ("@pytest.mark.skip('needs uwsgi')\ndef test(): pass", "uwsgi", False),
    ],
)
def test_only_an_unexpected_skip_in_a_release_run_fails(tmp_path, source, environment, passes):
    result = run_pytest(tmp_path, source, "-p", "tests.support.expected_skips", TEST_NO_SKIPS=environment)
    assert (result.returncode == 0) == passes == ("unexpected skip" not in result.stdout), result.stdout


MODEL = """
from tests.support.effects import operation

class Basket(list):
    @operation(len)
    def fill(self, items):
        self += items

def test_scenario():
    Basket().fill([1])

def test_generated(count_effects):
    {step}
"""


@pytest.mark.parametrize(("step", "exit_code"), [("Basket().fill([1])", 0), ("Basket().fill([])", 1), ("pass", 1)])
def test_an_operation_must_take_effect_in_a_generated_test(tmp_path, step, exit_code):
    result = run_pytest(tmp_path, MODEL.format(step=step), "-p", "tests.support.effects", "--require-effects")
    assert "2 passed" in result.stdout
    assert result.returncode == exit_code
