"""`Fleet.roll_out`, `Fleet.abort_rollout`, and the state that other operators see."""

from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from pydantic import SecretStr, field_validator

from tars_settings import (
    ConflictError,
    Fleet,
    Live,
    PushError,
    Rollback,
    Rollout,
    RolloutResult,
    Settings,
)
from tars_settings.fleet.display.masked_pushes import mask_rollout
from tars_settings.testing import InMemoryFleet
from tests.support.command_line import Person
from tests.support.rollouts import abandon_rollout

GROUPS = ("canary", "berlin")
VALUES = {"limit": 9}


class App(Settings, service="app"):
    limit: int = 1
    token: SecretStr = SecretStr("")


class SmallApp(App, service="app"):
    @field_validator("limit")
    @classmethod
    def fits(cls, value: int) -> int:
        if value > 5:
            raise ValueError("too high for this host")
        return value


@pytest.fixture
def workers(tars_fleet: InMemoryFleet) -> list[Live[App]]:
    hosts = {"kitchen": GROUPS, "hall": ("berlin",), "attic": ()}
    return [tars_fleet.join(App, instance=name, groups=groups) for name, groups in hosts.items()]


def limits(fleet: InMemoryFleet, workers: list[Live[App]]) -> list[int]:
    fleet.settle()
    return [live.current.limit for live in workers]


def read(fleet: InMemoryFleet) -> Rollout:
    fleet.settle()
    (rollout,) = fleet.snapshot().rollouts("app")
    return rollout


def states(rollout: Rollout) -> str:
    return f"{rollout.state}: {' '.join(stage.state for stage in rollout.stages)}"


def in_second_stage(action: Callable[[RolloutResult], object]) -> Callable[[RolloutResult], None]:
    actions = [action]

    def on_progress(progress: RolloutResult) -> None:
        if actions and progress.push.scope == "app@berlin" and progress.bake_left_s is not None:
            actions.pop()(progress)

    return on_progress


def test_a_rollout_reports_what_the_workers_hold(tars_fleet: InMemoryFleet, workers: list[Live[App]]) -> None:
    seen = {}

    def record(progress: RolloutResult) -> None:
        if progress.push.is_complete:
            counts = [(stage.applied, stage.total) for stage in progress.rollout.stages]
            seen[states(progress.rollout)] = counts, [live.current.limit for live in workers]

    result = tars_fleet.roll_out("app", VALUES, canary=GROUPS, bake_s=0, reason="more", by="eve", on_progress=record)
    assert seen == {
        "running: running pending pending": ([(1, 1), (None, 2), (None, 3)], [9, 1, 1]),
        "running: done running pending": ([(1, 1), (2, 2), (None, 3)], [9, 9, 1]),
        "completed: done done done": ([(1, 1), (2, 2), (3, 3)], [9, 9, 9]),
    }
    rollout = read(tars_fleet)
    assert result.is_ok
    assert (result.rollout, len(result.push.applied)) == (rollout, 3)
    assert (rollout.by, rollout.reason, rollout.values, rollout.outcome) == ("eve", "more", VALUES, "pushed to app")
    pushes = [push for stage in rollout.stages for push in tars_fleet.history(stage.scope)]
    assert sorted(rollout.pushes) == sorted((push.scope, push.epoch) for push in pushes)
    assert {push.by for push in pushes} == {"eve"}
    assert tars_fleet.history("app@canary")[0].rollback == Rollback(undo=1)
    assert not tars_fleet.has_values("app@canary")
    with pytest.raises(PushError, match=r"already completed.*revision 1 of app"):
        tars_fleet.abort_rollout("app", rollout.id)


@pytest.mark.parametrize(
    ("action", "outcome"),
    [
        (lambda other, _: other.abort_rollout("app", reason="slow", by="ben"), "stopped by ben (test): slow"),
        (lambda other, _: other.roll_back("app@canary", by="ben"), "ben (test) rolled back the canary on app@canary"),
        (lambda other, _: other.push("app@berlin", {"limit": 1}, by="ben"), "ben (test) changed the same settings"),
        (lambda other, _: other.push("app", {"limit": 1}, by="ben"), "ben (test) changed limit of app during"),
        (lambda _, live: live.set_problem("errors", "many"), "app@kitchen errors: many"),
    ],
)
def test_an_aborted_rollout_says_why(
    tars_fleet: InMemoryFleet, workers: list[Live[App]], action: Callable[..., object], outcome: str
) -> None:
    with Fleet() as other:
        act = in_second_stage(lambda _: (action(other, workers[0]), tars_fleet.settle()))
        result = tars_fleet.roll_out("app", VALUES, canary=GROUPS, bake_s=0, on_progress=act)
    assert not result.is_ok
    assert result.error or result.problems
    assert states(result.rollout) == states(read(tars_fleet)) == "aborted: done aborted skipped"
    assert outcome in result.rollout.outcome
    assert limits(tars_fleet, workers) == [1, 1, 1]


def test_no_stage_starts_after_an_abort(tars_fleet: InMemoryFleet, workers: list[Live[App]]) -> None:
    start_next_stage = abandon_rollout(tars_fleet, "app", VALUES, GROUPS)
    tars_fleet.abort_rollout("app")
    with pytest.raises(PushError, match="rolled back the canary"):
        start_next_stage()
    assert tars_fleet.history("app@berlin") == []


def test_an_exception_in_the_callback_rolls_back(tars_fleet: InMemoryFleet, workers: list[Live[App]]) -> None:
    with pytest.raises(ValueError, match="hunter2"):
        tars_fleet.roll_out(
            "app", VALUES, canary=GROUPS, bake_s=0, on_progress=in_second_stage(lambda _: int("hunter2"))
        )
    assert (read(tars_fleet).state, read(tars_fleet).outcome) == ("aborted", "it failed with ValueError")
    assert limits(tars_fleet, workers) == [1, 1, 1]


def test_an_interrupt_after_the_promotion_is_no_abort(tars_fleet: InMemoryFleet, workers: list[Live[App]]) -> None:
    def interrupt(progress: RolloutResult) -> None:
        if progress.push.scope == "app":
            raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        tars_fleet.roll_out("app", VALUES, canary=GROUPS, bake_s=0, on_progress=interrupt)
    assert (read(tars_fleet).state, limits(tars_fleet, workers)) == ("completed", [9, 9, 9])
    assert not tars_fleet.has_values("app@canary")


def test_an_abandoned_rollout_stalls_and_then_expires(tars_fleet: InMemoryFleet, workers: list[Live[App]]) -> None:
    abandon_rollout(tars_fleet, "app", VALUES, GROUPS)
    assert states(read(tars_fleet)) == "running: running pending pending"
    tars_fleet.advance(700)
    assert (states(read(tars_fleet)), limits(tars_fleet, workers)) == ("stalled: stalled skipped skipped", [9, 1, 1])
    tars_fleet.advance(801)
    assert (states(read(tars_fleet)), limits(tars_fleet, workers)) == ("expired: expired skipped skipped", [1, 1, 1])
    assert read(tars_fleet).stages[0].applied is None


def test_the_first_stage_outlasts_the_bake_times_of_all_stages(tars_fleet, workers):
    abandon_rollout(tars_fleet, "app", VALUES, GROUPS, bake_s=3600)
    tars_fleet.advance(len(GROUPS) * 3600)
    assert limits(tars_fleet, workers) == [9, 1, 1]


def test_no_command_promises_the_promotion_of_an_abandoned_rollout(tmp_path: Path) -> None:
    def show(command: str) -> str:
        return " ".join(Person("ann", tmp_path).type(command, "app").split())

    with InMemoryFleet(manual_clock=True) as fleet:
        live = fleet.join(App, groups=GROUPS)
        abandon_rollout(fleet, "app", VALUES, GROUPS, stages=2)
        assert "app@berlin revision 1 running" in show("history")
        fleet.advance(601)
        assert "all 1 worker not started" in show("status")
        assert "promoted" not in show("history")
        values = Person("ann", tmp_path).read("status")["temporary_values"]
        assert [it["for_all_at"] for it in values if it["scope"] == "app@berlin"] == [0]
        fleet.advance(99)
        outcome = "the next stage is overdue, so its process has probably stopped"
        assert f"Stalled: {outcome}. The canary values expire in 3m20s." in show("status")
        assert f"Rollout stalled: {outcome}" in show("history")
        assert "promoted" not in show("history") + show("status")
        assert live.current.limit == 9
        fleet.advance(801)
        assert "Rollout" not in show("status")
        assert "Rollout expired: its process stopped, and the canary values expired" in show("history")
        assert live.current.limit == 1


def test_an_abandoned_rollout_can_be_aborted(tars_fleet: InMemoryFleet, workers: list[Live[App]]) -> None:
    abandon_rollout(tars_fleet, "app", VALUES, GROUPS, stages=2)
    aborted = tars_fleet.abort_rollout("app", by="ben")
    assert (aborted.outcome, limits(tars_fleet, workers)) == ("stopped by ben (test)", [1, 1, 1])
    assert tars_fleet.abort_rollout("app", aborted.id) == aborted
    with pytest.raises(PushError, match="no active rollout"):
        tars_fleet.abort_rollout("app")


def test_a_worker_that_does_not_use_the_values_is_not_counted(
    tars_fleet: InMemoryFleet, workers: list[Live[App]]
) -> None:
    small = tars_fleet.join(SmallApp, instance="shed", groups=["berlin"])
    abandon_rollout(tars_fleet, "app", VALUES, GROUPS, stages=2)
    tars_fleet.push("app@hall", {"limit": 2})
    assert limits(tars_fleet, [*workers[:2], small]) == [9, 2, 1]
    assert [(stage.applied, stage.total) for stage in read(tars_fleet).stages] == [(1, 1), (1, 3), (None, 4)]


def test_a_secret_can_be_masked(tars_fleet: InMemoryFleet, workers: list[Live[App]]) -> None:
    abandon_rollout(tars_fleet, "app", {"token": "hunter2"}, GROUPS)
    assert read(tars_fleet).values == {"token": "hunter2"}
    assert "hunter2" not in repr(mask_rollout(tars_fleet.snapshot(), read(tars_fleet)))


@pytest.mark.parametrize("method", ["check_rollout", "roll_out"])
def test_bad_arguments_push_nothing(tars_fleet: InMemoryFleet, workers: list[Live[App]], method: str) -> None:
    tars_fleet.push("app", {"limit": 2})
    cases: dict[str, dict[str, Any]] = {
        "one or more canary groups": {"canary": []},
        "Did you mean app@berlin": {"canary": ["canary", "berln"]},
        "invalid bake time": {"bake_s": -1},
        "one whole service": {"service": "app@berlin"},
        "limit": {"values": {"limit": "many"}},
        "nothing to change": {"values": {}},
        "already has these values": {"values": {"limit": 2}},
        "the limit is 1000": {"reason": "x" * 1001},
    }
    valid = {"service": "app", "values": VALUES, "canary": GROUPS}
    for message, arguments in cases.items():
        with pytest.raises(PushError, match=message):
            getattr(tars_fleet, method)(**valid | arguments)
    with pytest.raises(ConflictError):
        getattr(tars_fleet, method)(**valid, seen_epoch=0)
    assert tars_fleet.snapshot().rollouts() == []


def test_rollouts_with_only_markers_are_inferred(tars_fleet: InMemoryFleet, workers: list[Live[App]]) -> None:
    def start(group: str, for_s: int) -> None:
        tars_fleet.push(f"app@{group}", VALUES, reason="first try for app: more", for_s=for_s)

    start("canary", 1500)
    tars_fleet.roll_back("app@canary", reason="app@kitchen has restarted")
    start("canary", 1500)
    tars_fleet.advance(600)
    start("berlin", 900)
    assert states(tars_fleet.snapshot().rollouts()[0]) == "running: done running pending"
    tars_fleet.advance(600)
    tars_fleet.push("app", VALUES, reason="more")
    for group in GROUPS:
        tars_fleet.roll_back(f"app@{group}", reason="pushed to app")
    found = {(states(it), it.outcome, it.reason, len(it.pushes)) for it in tars_fleet.snapshot().rollouts()}
    assert found == {
        ("aborted: aborted skipped", "app@kitchen has restarted", "more", 2),
        ("completed: done done done", "pushed to app", "more", 5),
    }


def test_a_rollout_survives_compaction_and_a_backup(
    tars_fleet: InMemoryFleet, workers: list[Live[App]], tmp_path: Path
) -> None:
    tars_fleet.roll_out("app", VALUES, canary=GROUPS, bake_s=0)
    for scope in ("app", "app@canary"):
        for limit in range(12):
            tars_fleet.push(scope, {"limit": limit})
    rollout, backup = read(tars_fleet), tars_fleet.export()
    assert (states(rollout), len(rollout.pushes)) == ("completed: done done done", 5)
    for lines in ((), backup):
        with Fleet(replace(tars_fleet.config, state_dir=tmp_path / str(len(lines))), lines) as other:
            (seen,) = other.snapshot().rollouts("app")
        assert (seen.id, states(seen)) == (rollout.id, states(rollout))
    assert seen == rollout
