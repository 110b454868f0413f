"""The tests neither see the developer's variables and login, nor reach the developer's fleet."""

import os
import subprocess
import sys

from tars_settings import FleetConfig, Settings
from tests.support.stored_fleets import StoredFleet


class DesktopSettings(Settings):
    language: str = "auto"
    debug: bool = False


def test_a_test_starts_with_the_defaults_and_without_a_fleet():
    config = FleetConfig.from_env()
    assert (config.broker, config.fleet_key, config.writer_key) == (None, None, None)
    assert DesktopSettings().model_dump() == {"language": "auto", "debug": False}


def test_so_it_does_in_the_shell_of_an_operator(tmp_path):
    state_dir = tmp_path / ".local/state/tars-settings"
    shell = StoredFleet(state_dir).environment | {"HOME": str(tmp_path), "LANGUAGE": "en_US:en", "DEBUG": "1"}
    state_dir.mkdir(parents=True, exist_ok=True)
    (state_dir / "operator.env").write_text("TARS_SETTINGS_BROKER=memory://production\n")
    test = f"{__file__}::{test_a_test_starts_with_the_defaults_and_without_a_fleet.__name__}"
    command = [sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider", test]
    done = subprocess.run(command, env=os.environ | shell, capture_output=True, text=True, check=False)
    assert "1 passed" in done.stdout, done.stdout + done.stderr


def test_pushes_have_the_same_author_whoever_runs_the_tests(tars_fleet):
    tars_fleet.push("app", {"rate": 2}, force=True)
    assert [push.by for push in tars_fleet.history("app")] == ["tester"]
