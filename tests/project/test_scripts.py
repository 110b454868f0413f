"""`.ci/demo` and `.ci/run` on a host whose `python3` is too old, as on a stock Mac, or does not work."""

import os
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.posix

PYTHON = shlex.quote(sys.executable)
OLD_PYTHON = f'[ "$1" = -c ] && exec {PYTHON} -c "import sys; sys.version_info = (3, 9, 6); exec(sys.argv[1])" "$2"'
PYTHON_WITHOUT_PIP = f"""
[ "$1" = -c ] && exec {PYTHON} -c "import sys; sys.executable = '$0'; exec(sys.argv[1])" "$2"
[ "$2" = pip ] && echo installing && exit 1
exec {PYTHON} "$@"
"""
MISSING_PYTHON = "exit 127"


def write_script(path: Path, text: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(f"#!/bin/sh\n{text}\n")
    path.chmod(0o755)


def run_in_checkout(
    checkout: Path, command: str, python: str, newest_python: str = MISSING_PYTHON
) -> subprocess.CompletedProcess[str]:
    shutil.copytree(Path(__file__).parents[2] / ".ci", checkout / ".ci")
    write_script(checkout / "bin" / "python3", python)
    write_script(checkout / "bin" / "python3.15", newest_python)
    variables = os.environ | {"PATH": f"{checkout / 'bin'}:{os.environ['PATH']}"}
    return subprocess.run(command.split(), cwd=checkout, env=variables, capture_output=True, text=True)


@pytest.mark.parametrize("command", [".ci/demo", ".ci/run -e quick"])
def test_a_script_names_an_old_python_and_leaves_no_environment(tmp_path, command):
    done = run_in_checkout(tmp_path, command, OLD_PYTHON)
    assert done.returncode == 1
    assert "older than Python 3.14" in done.stderr
    assert {path.name for path in tmp_path.iterdir()} == {".ci", "bin"}


def test_the_demo_replaces_the_old_python_of_its_environment(tmp_path):
    python = tmp_path / ".venv" / "bin" / "python"
    write_script(python, OLD_PYTHON)
    assert run_in_checkout(tmp_path, ".ci/demo", PYTHON_WITHOUT_PIP).stdout == "installing\n"
    assert python.samefile(sys.executable)


@pytest.mark.parametrize("python", [MISSING_PYTHON, OLD_PYTHON], ids=["missing", "old"])
def test_the_newest_python_is_found_although_pyenv_hides_it_in_the_checkout(tmp_path, python):
    shim = '[ "$PYENV_VERSION" = 3.15 ] && echo /versions/3.15/bin/python'
    assert run_in_checkout(tmp_path, ".ci/python", python, shim).stdout == "/versions/3.15/bin/python\n"


def test_the_demo_uses_a_working_environment_beside_an_old_python(tmp_path):
    write_script(tmp_path / ".venv" / "bin" / "tars-settings", 'echo "$@"')
    assert run_in_checkout(tmp_path, ".ci/demo --ui", OLD_PYTHON).stdout == "demo --ui\n"
