"""`.ci/demo` and `.ci/run` on a host whose Python is too old, as on a stock Mac."""

import os
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.posix

PYTHON = shlex.quote(sys.executable)
OLD_PYTHON = f'[ "$1" = -c ] && exec {PYTHON} -c "import sys; sys.version_info = (3, 9, 6); $2"'
PYTHON_WITHOUT_PIP = f'[ "$2" = pip ] && echo installing && exit 1\nexec {PYTHON} "$@"'


def write_script(path: Path, text: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(f"#!/bin/sh\n{text}\n")
    path.chmod(0o755)


def run_in_checkout(checkout: Path, command: str, python: str) -> subprocess.CompletedProcess[str]:
    shutil.copytree(Path(__file__).parents[2] / ".ci", checkout / ".ci")
    write_script(checkout / "bin" / "python3", python)
    variables = os.environ | {"PATH": f"{checkout / 'bin'}:{os.environ['PATH']}"}
    return subprocess.run(command.split(), cwd=checkout, env=variables, capture_output=True, text=True)


@pytest.mark.parametrize("command", [".ci/demo", ".ci/run -e quick"])
def test_a_script_names_an_old_python_and_leaves_no_environment(tmp_path, command):
    done = run_in_checkout(tmp_path, command, OLD_PYTHON)
    assert done.returncode == 1
    assert "older than Python 3.11" in done.stderr
    assert {path.name for path in tmp_path.iterdir()} == {".ci", "bin"}


def test_the_demo_replaces_the_old_python_of_its_environment(tmp_path):
    python = tmp_path / ".venv" / "bin" / "python"
    write_script(python, OLD_PYTHON)
    assert run_in_checkout(tmp_path, ".ci/demo", PYTHON_WITHOUT_PIP).stdout == "installing\n"
    assert python.samefile(sys.executable)


def test_the_demo_uses_a_working_environment_beside_an_old_python(tmp_path):
    write_script(tmp_path / ".venv" / "bin" / "tars-settings", 'echo "$@"')
    assert run_in_checkout(tmp_path, ".ci/demo --ui", OLD_PYTHON).stdout == "demo --ui\n"
