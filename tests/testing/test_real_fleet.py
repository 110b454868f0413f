"""A user's tests reach the developer's real fleet only on purpose, and the recipes of the guide keep them away."""

import os
import re
import subprocess
import sys
from contextlib import AbstractContextManager
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest

from tars_settings import ConfigurationError, Fleet, FleetConfig, Settings, fetch, join
from tars_settings.cli import main
from tars_settings.testing import InMemoryFleet, override
from tests.docs.reader import DOCS, read_file
from tests.support.brokers import Mosquitto

DEFAULT_PRICE = 49
REAL_PRICE = 39


class ShopSettings(Settings, service="shop"):
    price: int = DEFAULT_PRICE


class DotenvSettings(ShopSettings, env_file=".env", extra="ignore"):
    pass


def run(*arguments: str) -> str:
    done = subprocess.run([sys.executable, *arguments], capture_output=True, text=True, timeout=100, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def find_recipe(pattern: str) -> str:
    """Return the one piece of inline code in the guide that matches a pattern."""
    (recipe,) = re.findall(f"``({pattern})``", (DOCS / "library/testing.rst").read_text())
    return recipe


def cleared(**variables: str) -> AbstractContextManager[Any]:
    """Clear the environment, except for the variable that keeps the default state directory in the test's folder."""
    return patch.dict(os.environ, variables, XDG_STATE_HOME=os.environ["XDG_STATE_HOME"], clear=True)


def read_price(config: FleetConfig | None = None) -> int:
    with Fleet(config) as fleet:
        return fleet.values("shop")["price"]


def count_connections(broker: Mosquitto) -> int:
    return broker.log.count("New client connected")


@pytest.fixture
def real(broker: Mosquitto, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> FleetConfig:
    """The developer's fleet. Only `operator.env` and the working directory's `.env` name it."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    output = run("-m", "tars_settings", "init", broker.url)
    Path(".env").write_text("".join(re.findall(r"^TARS_SETTINGS_.*\n", output, re.MULTILINE)))
    with Fleet() as fleet:
        fleet.push("shop", {"price": REAL_PRICE}, force=True)
    return FleetConfig.from_env()


def test_a_cleared_environment_has_no_fleet(real: FleetConfig, broker: Mosquitto, tars_fleet: InMemoryFleet) -> None:
    tars_fleet.push("shop", {"price": 5}, force=True)
    connections = count_connections(broker)
    with cleared(TARS_SETTINGS_INSTANCE="till"):
        assert fetch(ShopSettings).price == DEFAULT_PRICE
        with pytest.raises(ConfigurationError):
            read_price()
        with patch("sys.argv", ["tars-settings", "push", "shop", "price=1", "--force"]), pytest.raises(SystemExit):
            main()
    assert count_connections(broker) == connections


def test_the_real_fleet_returns_when_the_last_in_memory_fleet_closes(real: FleetConfig) -> None:
    with InMemoryFleet():
        with InMemoryFleet():
            pass
        with cleared(), pytest.raises(ConfigurationError):
            read_price()
    with cleared():
        assert read_price() == REAL_PRICE


def test_a_test_can_name_the_real_fleet(real: FleetConfig, broker: Mosquitto, tars_fleet: InMemoryFleet) -> None:
    with cleared(TARS_SETTINGS_BROKER=broker.url):
        assert read_price() == REAL_PRICE
    with cleared(TARS_SETTINGS_STATE_DIR=str(real.state_dir)):
        assert read_price() == REAL_PRICE
    with cleared():
        assert read_price(real) == REAL_PRICE
        assert fetch(DotenvSettings).price == REAL_PRICE


def test_a_child_process_can_use_the_real_fleet(real: FleetConfig, tars_fleet: InMemoryFleet) -> None:
    with patch.dict(os.environ):
        for name in [name for name in os.environ if name.startswith("TARS_SETTINGS_")]:
            del os.environ[name]
        assert run("-m", "tars_settings", "get", "shop", "price", "--reveal").strip() == str(REAL_PRICE)


SHOP = """
import os, subprocess, sys
from unittest.mock import patch
import pytest
from dotenv import load_dotenv
from tars_settings import ConfigurationError, Fleet, Settings, fetch, join

class Shop(Settings, service="shop", env_file=".env", extra="ignore"):
    price: int = 49
"""
PLAIN_TESTS = """
imported = fetch(Shop)

def assert_no_fleet():
    with join(Shop) as live:
        assert {imported.price, Shop().price, fetch(Shop).price, live.current.price} == {49}
    with pytest.raises(ConfigurationError, match="Under pytest"), Fleet():
        pass

def test_plain(caplog):
    assert_no_fleet()
    assert "export or assign TARS_SETTINGS_BROKER" in caplog.text

def test_deleted(monkeypatch):
    monkeypatch.delenv("TARS_SETTINGS_BROKER")
    assert_no_fleet()

def test_cleared():
    with patch.dict(os.environ, XDG_STATE_HOME=os.environ["XDG_STATE_HOME"], clear=True):
        assert_no_fleet()

def test_subprocess():
    program = "from test_shop import imported; print(imported.price)"
    assert subprocess.check_output([sys.executable, "-c", program], text=True).strip() == "49"

def test_dotenv():
    load_dotenv(".env")
    assert_no_fleet()
"""
EARLY_PLUGIN = """
import pytest
from dotenv import load_dotenv

@pytest.hookimpl(tryfirst=True)
def pytest_load_initial_conftests():
    load_dotenv(".env")
"""


def run_pytest(tests: str) -> str:
    Path("test_shop.py").write_text(SHOP + tests)
    return run("-m", "pytest", "-q", "-p", "no:cacheprovider", "test_shop.py")


def test_plain_pytest_uses_neither_the_fleet_of_a_file_nor_its_cache(real: FleetConfig, broker: Mosquitto) -> None:
    assert fetch(DotenvSettings).price == REAL_PRICE
    connections = count_connections(broker)
    assert "5 passed" in run_pytest(PLAIN_TESTS)
    assert count_connections(broker) == connections


def test_a_plugin_that_loads_the_dotenv_file_early_does_not_open_the_fleet(real: FleetConfig) -> None:
    Path("early.py").write_text(EARLY_PLUGIN)
    Path("test_shop.py").write_text(f"{SHOP}def test_it(): assert fetch(Shop).price == {DEFAULT_PRICE}")
    # Of two hooks that ask to be first, pytest calls the one that was registered later.
    assert "1 passed" in run("-m", "pytest", "-q", "-p", "tars_settings", "-p", "early", "test_shop.py")


def test_a_suite_can_export_or_assign_its_broker(real: FleetConfig, broker: Mosquitto) -> None:
    test = f"def test_it(): assert fetch(Shop).price == {REAL_PRICE}"
    assert "1 passed" in run_pytest(f"os.environ['TARS_SETTINGS_BROKER'] = {broker.url!r}\n{test}")
    with patch.dict(os.environ, TARS_SETTINGS_BROKER=broker.url):
        assert "1 passed" in run_pytest(test)


def test_the_recipe_for_djangos_early_imports(real: FleetConfig, broker: Mosquitto) -> None:
    pytest.importorskip("django")
    run("-m", "django", "startproject", "mysite", ".")
    Path("mysite/live.py").write_text(read_file("library/frameworks.rst", "mysite/live.py"))
    Path("mysite/__init__.py").write_text(
        "from mysite.live import ShopSettings\n"
        "from tars_settings import fetch\n"
        "print('price:', fetch(ShopSettings).price)\n"
    )
    Path("mysite/tests.py").write_text(
        read_file("library/testing.rst", "conftest.py")
        + "from django.test import SimpleTestCase\nclass EmptyTest(SimpleTestCase):\n    def test_nothing(self): pass\n"
    )
    assignment, _python, *arguments = find_recipe(r"[^`]+ manage\.py test").split()
    assert f"price: {REAL_PRICE}" in run(*arguments), "the test module clears the URL too late"

    connections = count_connections(broker)
    name, _, value = assignment.partition("=")
    with patch.dict(os.environ, {name: value}):
        assert f"price: {DEFAULT_PRICE}" in run(*arguments)
    assert count_connections(broker) == connections


def test_a_joined_object_keeps_a_patched_variable_but_not_an_override() -> None:
    settings = fetch(ShopSettings)
    live = join(settings)
    with override(ShopSettings, price=29), live:
        assert settings.price == 29
    assert settings.price == DEFAULT_PRICE

    with pytest.MonkeyPatch.context() as monkeypatch:
        monkeypatch.setenv("PRICE", "29")
        with live:
            assert settings.price == 29
    assert settings.price == 29, "the guide warns of this"
