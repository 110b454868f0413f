"""Undoing a revision restores each value that still comes from it, unless a later rollback overlaps it."""

import re
from typing import Any, NamedTuple

import pytest
from pydantic import AliasChoices, BaseModel, Field

from tars_settings import Live, PushError, Settings
from tars_settings.fleet.history.past_pushes import group_pushes
from tars_settings.fleet.history.rollback import RollbackPlanner
from tars_settings.protocol.merge import Assignment
from tars_settings.testing import InMemoryFleet
from tars_settings.ui.views.page_state import describe_page


class AppSettings(Settings, service="app"):
    quotas: dict[str, int] = {}


class Undo(NamedTuple):
    step: int
    """The number of the step to undo. The first is 1."""
    by: str = "ann"


GOOD = {"quotas": {"a": 10, "b": 20}}
BAD = {"quotas": {"a": 0, "b": 0}}
HOTFIX = {"quotas.a": 5}

HISTORIES = {
    "a dict after its hotfix": ([GOOD, BAD, HOTFIX, Undo(3), Undo(2)], {"a": 10, "b": 20}),
    "a repeated dict after its second hotfix": (
        [GOOD, BAD, {"quotas.a": 999}, BAD, HOTFIX, Undo(5), Undo(2)],
        {"a": 10, "b": 20},
    ),
    "the first dict after both": ([GOOD, BAD, HOTFIX, Undo(3), Undo(2), Undo(1)], {}),
    "a dict under a hotfix": ([GOOD, BAD, HOTFIX, Undo(2)], {"a": 5, "b": 20}),
    "an entry after a later dict": ([GOOD, HOTFIX, BAD, Undo(3), Undo(2)], {"a": 10, "b": 20}),
    "a repeated dict": ([GOOD, BAD, BAD, Undo(2)], {"a": 10, "b": 20}),
    "a dict that was pushed again over a hotfix": ([GOOD, BAD, {"quotas.c": 1}, BAD, Undo(2)], {"a": 10, "b": 20}),
    "a dict with an entry set on purpose": ([GOOD, BAD, {"quotas.a": 0}, Undo(2)], {"a": 0, "b": 20}),
    "a dict with that entry restored": ([GOOD, BAD, {"quotas.a": 0}, HOTFIX, Undo(4), Undo(2)], {"a": 0, "b": 20}),
    "a rollback that two operators ran": ([GOOD, BAD, Undo(2), Undo(2, by="ben"), Undo(3)], {"a": 0, "b": 0}),
}


def play(fleet: InMemoryFleet, steps: list[Any]) -> list[int]:
    """Return the revision of each step. Two operators take turns, so that a repeated push gets a revision too."""
    revisions: list[int] = []
    for step in steps:
        if isinstance(step, Undo):
            result = fleet.roll_back("app", revisions[step.step - 1], by=step.by)
        else:
            result = fleet.push("app", step, by=f"operator-{len(revisions) % 2}")
        revisions.append(result.epoch)
    assert len(set(revisions)) == len(steps)
    return revisions


@pytest.mark.parametrize(("steps", "expected"), HISTORIES.values(), ids=HISTORIES)
def test_workers_get_the_earlier_values(tars_fleet: InMemoryFleet, steps: list[Any], expected: dict[str, int]) -> None:
    live = tars_fleet.join(AppSettings)
    play(tars_fleet, steps)
    assert live.current.quotas == expected


OVERLAPS = {
    "a hotfix after its dict": ([GOOD, BAD, HOTFIX, Undo(2)], 3, {"a": 10, "b": 20}),
    "a hotfix after its repeated dict": ([GOOD, BAD, BAD, HOTFIX, Undo(2)], 4, {"a": 10, "b": 20}),
    "a second hotfix after the dict under both": ([GOOD, BAD, {"quotas.a": 7}, HOTFIX, Undo(2)], 4, {"a": 10, "b": 20}),
    "an earlier dict under a kept hotfix": ([GOOD, BAD, {"quotas.a": 10}, Undo(2)], 1, {}),
    "a rollback after one that went further back": ([GOOD, BAD, Undo(2), Undo(1)], 3, {"a": 0, "b": 0}),
}


@pytest.mark.parametrize(("steps", "undone", "expected"), OVERLAPS.values(), ids=OVERLAPS)
def test_an_overlapped_undo_is_not_offered_and_names_a_return_that_works(tars_fleet, steps, undone, expected):
    live = tars_fleet.join(AppSettings)
    revisions = play(tars_fleet, steps)
    with pytest.raises(PushError, match=f"the rollback in revision {revisions[-1]} overlaps it") as refusal:
        tars_fleet.roll_back("app", revisions[undone - 1])
    assert tars_fleet.last_epoch("app") == revisions[-1]
    offered = [entry.epoch for entry in describe_page(tars_fleet, "app").history if entry.is_in_force]
    assert revisions[-1] in offered
    assert revisions[undone - 1] not in offered

    target = re.search(r"`tars-settings rollback app --to (\d+)`", str(refusal.value))[1]
    tars_fleet.roll_back("app", to=int(target))
    assert live.current.quotas == expected


def test_the_page_does_not_offer_a_restored_push_whose_undo_is_refused(tars_fleet):
    tars_fleet.join(AppSettings, instance="one")
    steps = [GOOD, BAD, HOTFIX, Undo(2), {"quotas.c": 1}]
    revisions = play(tars_fleet, steps)
    offered = {entry.epoch for entry in describe_page(tars_fleet, "app").history if entry.is_in_force}
    assert offered == set(revisions[3:])


def test_a_push_that_repeats_a_rollback_is_a_later_change(tars_fleet: InMemoryFleet) -> None:
    live = tars_fleet.join(AppSettings)
    revisions = play(tars_fleet, [GOOD, BAD, GOOD, Undo(3), BAD])
    with pytest.raises(PushError, match="later pushes have replaced all values"):
        tars_fleet.roll_back("app", revisions[1])
    assert live.current.quotas == {"a": 0, "b": 0}


def test_an_override_that_shares_a_revision_does_not_turn_its_undo_into_a_cancellation() -> None:
    def assign(epoch: int, writer: str, key: str, value: Any, for_s: int = 0) -> Assignment:
        return Assignment("app", key, value, epoch, writer, writer, at=epoch, for_s=for_s)

    assignments = [
        assign(1, "ann", "rate", 1),
        assign(2, "ann", "quotas.b", 99, for_s=600),
        assign(2, "ben", "quotas", {"a": 2, "b": 2}),
        assign(2, "ben", "rate", 5),
        assign(3, "ann", "quotas", {"a": 3, "b": 2}),
    ]
    planner = RollbackPlanner("app", group_pushes(assignments, {}), assignments, {}, lambda _: True, 0, [])
    undo = planner.plan(2)
    assert (undo.values, undo.for_s) == ({"rate": 1}, 0)


class AliasedPool(BaseModel):
    size: int = Field(1, alias="poolSize")


class PoolWithOtherField(BaseModel):
    count: int = Field(1, alias="poolSize")


class OldPool(BaseModel):
    poolSize: int = 1  # noqa: N815


class RenamedPool(BaseModel):
    size: int = Field(1, validation_alias=AliasChoices("size", "poolSize"))


@pytest.mark.parametrize(
    "releases",
    [[AliasedPool], [AliasedPool, PoolWithOtherField], [RenamedPool, OldPool]],
    ids=["alias", "shared", "rename"],
)
def test_an_object_that_spells_a_field_by_its_alias_is_undone_whole(
    tars_fleet: InMemoryFleet, releases: list[type[BaseModel]]
) -> None:
    def join_release(model: type[BaseModel]) -> Live[Any]:
        class App(Settings, service="app"):
            pool: model = model()

        return tars_fleet.join(App, instance=model.__name__.lower())

    def sizes() -> set[int]:
        return {size for live in workers for _, size in live.current.pool}

    workers = [join_release(model) for model in releases]
    whole = tars_fleet.push("app", {"pool": {"poolSize": 9}}, force=True).epoch
    tars_fleet.push("app", {"pool.size": 5})
    assert sizes() == {5}
    tars_fleet.roll_back("app")
    assert sizes() == {9}
    tars_fleet.roll_back("app", whole)
    assert sizes() == {1}
