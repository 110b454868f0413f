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


FROZEN_TESTS = """
import time

import pytest
from freezegun import config, freeze_time
from tars_settings import Settings, join

class App(Settings, service="app"):
    rate: int = 1

def push(fleet):
    with join(App) as live:
        fleet.push("app", {"rate": 5})
        assert live.current.rate == 5

def test_block(tars_fleet):
    with freeze_time("2020-01-01"):
        push(tars_fleet)
        assert time.time() == 1577836800

@freeze_time("2020-01-01", ignore=["tars_settings"])
def test_decorator_that_ignores_the_library(tars_fleet):
    push(tars_fleet)

@freeze_time("2020-01-01")
def test_plain_decorator(tars_fleet):
    with pytest.raises(RuntimeError, match="pass ignore="):
        push(tars_fleet)

def test_without_the_fixture():
    assert "tars_settings" not in config.settings.default_ignore_list
"""


def test_a_push_does_not_hang_under_freezegun(tmp_path: Path) -> None:
    (tmp_path / "test_frozen.py").write_text(FROZEN_TESTS)
    assert "4 passed" in run(tmp_path, "-m", "pytest", "-q", "-p", "no:cacheprovider", "--timeout", "30")


ISOLATED_TESTS = """
import asyncio, unittest
from functools import cache

import pytest
from pydantic import BaseModel, RootModel
from tars_settings import Settings, fetch, join
from tars_settings.testing import override

class Audio(BaseModel):
    gain: int = 1

class App(Settings, service="app"):
    rate: int = 1
    audio: Audio = Audio()
    tags: RootModel[list[str]] = RootModel[list[str]]([])

settings = fetch(App)
audio = settings.audio
get_settings = cache(lambda: fetch(App))
get_live = cache(lambda: join(App))
seen = []

@pytest.mark.parametrize("value", [2, 3])
def test_a_handle_that_outlives_the_test(tars_fleet, value):
    with pytest.raises(AttributeError, match="not loaded yet"):
        get_live().current.rate
    get_live().start()
    tars_fleet.push("app", {"rate": value})

@pytest.mark.parametrize("value", [2, 3])
def test_a_push(tars_fleet, value):
    assert (settings.rate, audio.gain, get_settings().rate) == (1, 1, 1)
    with join(settings), join(get_settings()):
        tars_fleet.push("app", {"rate": value, "audio.gain": value})
        assert (settings.rate, audio.gain, get_settings().rate) == (value, value, value)

def test_a_patched_value(tars_fleet, monkeypatch):
    monkeypatch.setattr(settings, "rate", 9)
    with join(settings):
        tars_fleet.push("app", {"audio.gain": 2})

class TestAsync(unittest.IsolatedAsyncioTestCase):
    @override(App, rate=7)
    async def test_an_override(self):
        await asyncio.sleep(0)
        seen.append(settings.rate)

def test_afterwards():
    assert (seen, settings.rate) == ([7], 1)
"""


def test_tests_are_isolated_and_async_ones_really_run(tmp_path):
    (tmp_path / "test_isolated.py").write_text(ISOLATED_TESTS)
    assert "7 passed" in run(tmp_path, "-m", "pytest", "-q", "-p", "no:cacheprovider")
