"""The pytest plugin in the test suite of another project."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.docs.reader import DOCS, read_blocks, read_file


def run(directory: Path, *arguments: str) -> str:
    environment = {name: value for name, value in os.environ.items() if not name.startswith("PYTEST_")}
    command = [sys.executable, *arguments]
    done = subprocess.run(
        command, cwd=directory, env=environment, capture_output=True, text=True, timeout=100, check=False
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def test_the_examples_of_the_documentation(tmp_path: Path) -> None:
    programs = [block for block in read_blocks(DOCS / "library/testing.rst") if block.language == "python"]
    examples = [block for block in programs if block.caption != "mysite/tests.py"]  # test_pages.py runs Django's
    (tmp_path / "app.py").write_text(read_file("library/frameworks.rst", "app.py"))
    for example in examples:
        (tmp_path / example.caption).write_text(example.text)
    tests = sum(example.text.count("def test_") for example in examples)
    assert f"{tests} passed" in run(tmp_path, "-m", "pytest", "-q", "-p", "no:cacheprovider")


@pytest.mark.new_interpreter
def test_the_plugin_loads_nothing_until_a_test_uses_it(tmp_path: Path) -> None:
    program = (
        "import pytest, sys; old = {*sys.modules}; import tars_settings.testing.plugin; print(*{*sys.modules} - old)"
    )
    loaded = set(run(tmp_path, "-c", program).split())
    assert loaded == {"tars_settings", "tars_settings.testing", "tars_settings.testing.plugin"}
