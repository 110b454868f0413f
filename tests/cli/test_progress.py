"""Slow reads and queries show a status line, but only on a terminal."""

import sys
from io import StringIO

import pytest

from tars_settings.cli import app
from tars_settings.cli.terminal import output
from tars_settings.cli.terminal.output import show_if_slow, warn
from tests.support.command_line import Person, Workers
from tests.support.interleaving import during_the_bake_time
from tests.support.waiting import wait_until


class Terminal(StringIO):
    def isatty(self) -> bool:
        return True

    def lines(self) -> list[str]:
        """Return what the screen shows after all carriage returns."""
        lines = []
        for line in self.getvalue().split("\n"):
            shown = ""
            for part in line.split("\r"):
                shown = part + shown[len(part) :]
            lines.append(shown.rstrip())
        return lines


def test_a_slow_step_shows_a_line_that_leaves_no_trace(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sys, "stderr", terminal := Terminal())
    monkeypatch.setattr(output, "PROGRESS_INTERVAL_S", 0.01)
    with show_if_slow("Reading from the broker"):
        wait_until(lambda: terminal.getvalue().count("Reading from the broker (") > 1)
    assert terminal.lines() == [""]


def test_a_quick_step_shows_nothing(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sys, "stderr", terminal := Terminal())
    monkeypatch.setattr(output, "PROGRESS_INTERVAL_S", 3600)
    with show_if_slow("Reading from the broker"):
        pass
    assert terminal.getvalue() == ""


def test_a_warning_replaces_the_status_line(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sys, "stderr", terminal := Terminal())
    monkeypatch.setenv("NO_COLOR", "1")
    with output.progress() as show:
        show("Reading from the broker")
        warn("Oops")
    assert terminal.lines() == ["Oops", ""]


def test_commands_announce_their_steps_only_on_a_terminal(
    ann: Person, workers: Workers, monkeypatch: pytest.MonkeyPatch
) -> None:
    workers.join("kitchen")
    steps: list[str] = []
    monkeypatch.setattr(app, "show_if_slow", lambda text: steps.append(text) or show_if_slow(text))
    ann.type("push", "stt-worker", "vad_threshold=0.6")
    assert steps == []
    for name, value in ann.environment.items():
        monkeypatch.setenv(name, value)
    monkeypatch.setattr(sys, "stderr", Terminal())
    assert app.run(["push", "stt-worker", "vad_threshold=0.7"]) == 0
    assert {"Reading from the broker", "Waiting for a response from stt-worker@kitchen"} <= set(steps)


def test_a_push_first_waits_for_the_broker_and_never_for_no_workers(
    ann: Person, workers: Workers, monkeypatch: pytest.MonkeyPatch
) -> None:
    workers.join("kitchen")
    for name, value in ann.environment.items():
        monkeypatch.setenv(name, value)
    monkeypatch.setattr(sys, "stderr", terminal := Terminal())
    assert app.run(["push", "stt-worker", "vad_threshold=0.7"]) == 0
    assert "Revision 1: waiting for the broker." in terminal.getvalue()
    assert "0 workers" not in terminal.getvalue()


def test_a_piped_rollout_still_announces_its_steps_on_the_terminal(
    ann: Person, workers: Workers, monkeypatch: pytest.MonkeyPatch
) -> None:
    workers.join("kitchen", TARS_SETTINGS_GROUPS="canary")
    steps: list[str] = []
    monkeypatch.setattr(app, "show_if_slow", lambda text: steps.append(text) or show_if_slow(text))
    for name, value in ann.environment.items():
        monkeypatch.setenv(name, value)
    monkeypatch.setattr(sys, "stdout", StringIO())
    monkeypatch.setattr(sys, "stderr", Terminal())
    with during_the_bake_time():
        assert app.run(["push", "stt-worker", "vad_threshold=0.7", "--canary", "canary", "--force"]) == 0
    assert "Waiting for a response from stt-worker@kitchen" in steps
