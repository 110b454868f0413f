"""`demo`: the scripted scenario, and the web UI on the demo fleet."""

import re
import signal
import subprocess
import sys
from pathlib import Path

import httpx
import pytest

from tars_settings.cli.commands.demo import DemoFleet, push_sample_changes, start_assistant
from tars_settings.text import author
from tests.support.command_line import Person
from tests.support.waiting import wait_until


def test_the_scenario_shows_a_rejection_a_failed_canary_and_recovery_from_a_crash(tmp_path: Path) -> None:
    with Person("ann", tmp_path).start("demo", stdout=subprocess.PIPE) as process:
        output, _ = process.communicate()
    assert process.returncode == 0
    assert "llm-worker   memory-worker   router   stt-worker   tts-worker   wake-word" in output
    assert re.search(r"stt-worker@attic rejects vad_threshold", output)
    canary = output.partition("--canary canary")[2].partition("An attacker")[0]
    assert re.search(r"stt-worker@office .*transcripts: (\d+) of \1 failed", canary)
    assert "Rollout aborted" in canary
    assert "kitchen 0.6   hall 0.6   garage 0.6   office 0.6   attic 0.6" in canary
    assert "cellar 0.6" in output


def test_the_suggested_command_works_without_activating_the_environment(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(sys, "argv", [".venv/bin/tars-settings", "demo"])
    monkeypatch.setenv("PATH", str(tmp_path))
    output = Person("ann", tmp_path).type("demo")
    assert output.endswith("\n$ .venv/bin/tars-settings init mqtt://localhost:1883\n")


def test_the_sample_fleet_has_an_environment_override_a_rejection_and_a_canary_group() -> None:
    with DemoFleet() as fleet:
        workers = start_assistant(fleet)
        push_sample_changes(fleet)
        assert (workers["kitchen"].current.language, workers["hall"].current.language) == ("en", "de")
        assert (workers["kitchen"].current.vad_threshold, workers["attic"].current.vad_threshold) == (0.9, 0.5)
        assert {author(push) for push in fleet.snapshot().history("stt-worker")} == {"ann", "bob"}

        with fleet.add_operator("operator") as visitor:
            result = visitor.roll_out("stt-worker", {"vad_threshold": 0.6}, canary=["canary"], bake_s=0)
        assert result.is_ok
        assert {worker.current.vad_threshold for worker in workers.values()} == {0.6}


def test_no_browser_requires_ui(tmp_path: Path) -> None:
    assert "requires '--ui'" in Person("ann", tmp_path).type("demo", "--no-browser", exit_code=2)


def test_the_web_ui_pushes_to_live_workers_and_exits_cleanly_on_ctrl_c(tmp_path: Path) -> None:
    browser, visited, temporary = tmp_path / "browser", tmp_path / "visited", tmp_path / "tmp"
    browser.write_text(f'#!/bin/sh\necho "$1" >> {visited}\n')
    browser.chmod(0o700)
    temporary.mkdir()
    ann = Person("ann", tmp_path)
    ann.environment |= {"DISPLAY": ":0", "BROWSER": str(browser), "TMPDIR": str(temporary)}
    with ann.start("demo", "--ui", stdout=subprocess.PIPE, stderr=subprocess.PIPE) as process:
        try:
            assert process.stdout
            url, token = process.stdout.readline().strip().split("#token=")
            assert url.startswith("http://127.0.0.1:")
            wait_until(lambda: visited.exists() and visited.read_text())
            with httpx.Client(base_url=url, headers={"X-Requested-With": "tars-settings"}, timeout=30) as client:
                assert client.get(visited.read_text().strip()).headers["location"] == f"/#token={token}"
                assert client.get("api/settings").status_code == 403
                client.headers["Authorization"] = f"Bearer {token}"
                result = client.post("api/push", json={"scope": "stt-worker", "texts": {"vad_threshold": "0.7"}})
                assert len(result.json()["applied"]) == 5
            process.send_signal(signal.SIGINT)
            _, errors = process.communicate(timeout=30)
        finally:
            process.kill()
    assert (process.returncode, errors) == (0, "")
    assert not list(temporary.iterdir())
