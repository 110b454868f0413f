"""Which crashes and exits abort a rollout, and with which notes."""

import pytest

from tars_settings import Fleet, Settings
from tars_settings.fleet.session import Session
from tests.support.waiting import wait_until


class Stt(Settings, service="stt"):
    model: str = "tiny"


class Tts(Settings, service="tts"):
    model: str = "tiny"


def roll_out(fleet, model, action):
    """Call *action* as the bake time begins, and return the kinds of the problems."""
    actions = [action]

    def on_progress(progress):
        if actions and progress.bake_left_s is not None:
            actions.pop()()

    result = fleet.roll_out("stt", {"model": model}, canary=["board"], bake_s=0, timeout_s=60, on_progress=on_progress)
    assert (result.rollout.state == "completed") == (not result.problems)
    return [note.kind for note in result.problems]


def fail(change):
    raise ValueError


def test_only_a_crash_on_the_values_of_a_stage_aborts_it(ann, join, monkeypatch):
    join("board", Stt)
    ann.type("push", "stt", "model=base")
    join("board", Tts)
    ann.type("push", "tts", "model=base")
    for name, value in ann.environment.items():
        monkeypatch.setenv(name, value)

    def crash(instance, model, groups=""):
        live = join(instance, model, TARS_SETTINGS_GROUPS=groups)
        try:
            live.on_change(fail, immediate=True)
        except ValueError:
            live.close()
        wait_until(lambda: any(it.process == instance and it.status.failed_at_crash for it in fleet.workers()))

    def crash_elsewhere():
        crash("outside", Stt)
        crash("speaker", Tts, "board")

    with Fleet() as fleet:
        assert roll_out(fleet, "torn", lambda: crash("late", Stt, "board"))
        join("late", Stt, TARS_SETTINGS_GROUPS="board")  # Its crash report would block a retry.
        wait_until(lambda: all(worker.is_online for worker in fleet.workers()))
        assert roll_out(fleet, "small", crash_elsewhere) == []


def test_a_stopped_canary_aborts_it_without_a_wait(tars_fleet, monkeypatch):
    canary = tars_fleet.join(Stt, instance="board")

    def stop():
        canary.close()
        tars_fleet.settle()
        monkeypatch.setattr(Session, "wait_for_news", lambda *_: pytest.fail("the stage waits for a successor"))

    assert roll_out(tars_fleet, "small", stop) == ["disconnected"]


def test_a_crash_with_a_restart_gets_one_note(tars_fleet):
    canary = tars_fleet.join(Stt, instance="board")

    def crash_and_restart():
        canary.__exit__(RuntimeError, RuntimeError(), None)
        tars_fleet.join(Stt, instance="board")
        tars_fleet.settle()

    assert roll_out(tars_fleet, "small", crash_and_restart) == ["restarted"]
