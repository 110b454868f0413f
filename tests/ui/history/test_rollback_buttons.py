"""In random histories, a push has a button exactly if the server plans its rollback."""

from collections import Counter
from contextlib import suppress
from random import Random
from typing import Any

import pytest
from pydantic import AliasChoices, Field

from tars_settings import PushError, Settings
from tars_settings.fleet.history.completeness import Completeness
from tars_settings.protocol.reasons import Rollback
from tars_settings.testing import InMemoryFleet
from tars_settings.ui.views.page_state import describe_page


class Redis(Settings, service="app", env_prefix="REDIS_"):
    ports: dict[str, int] = {}
    quotas: dict[str, int] = {}
    gate: int = Field(default=0, validation_alias=AliasChoices("gate", "threshold"))


class Db(Settings, service="app", env_prefix="DB_"):
    ports: dict[str, int] = {}


THEMES = [
    ["quotas", "quotas.a", "quotas.b", "gate"],
    ["ports", "REDIS_PORTS", "ports.a", "DB_PORTS.b"],
    ["gate", "threshold", "quotas.a", "quotas.b"],
]
"""The keys of one history. They are few, so that pushes and rollbacks collide."""


def take_step(fleet: InMemoryFleet, random: Random, keys: list[str]) -> None:
    epochs = [push.epoch for push in fleet.history("app")]
    by = random.choice(["ann", "ben"])
    (action,) = random.choices(["push", "unset", "undo", "return", "wait"], [8, 1, 6, 1, 1]) if epochs else ["push"]
    match action:
        case "push":
            values: dict[str, Any] = {}
            for key in random.sample(keys, random.choice([1, 1, 2])):
                number = random.randrange(3)
                values[key] = {random.choice("ab"): number} if key in ("quotas", "ports", "REDIS_PORTS") else number
            fleet.push("app", values, for_s=random.choice([0, 0, 0, 0, 100]), force=True, by=by)
        case "unset":
            fleet.push("app", unset=[random.choice(keys)], force=True, by=by)
        case "undo":
            fleet.roll_back("app", random.choice(epochs[:5]), by=by)
        case "return":
            fleet.roll_back("app", to=random.choice(epochs), by=by)
        case "wait":
            fleet.advance(150)


def judge(fleet: InMemoryFleet, verdicts: Counter[str]) -> None:
    snapshot = fleet.snapshot()
    pushes = {push.epoch: push for push in snapshot.history("app")}
    latest = snapshot.history("app")[0]
    for entry in describe_page(fleet, "_all").history:
        try:
            snapshot.plan_rollback("app", entry.epoch)
        except PushError as error:
            verdict = str(error)
        else:
            # The command also succeeds, without effect, if it is repeated or meets the end of a temporary value.
            is_idle = latest.rollback == Rollback(undo=entry.epoch) or pushes[entry.epoch].for_s == 1
            verdict = "without effect" if is_idle else "planned"
        assert entry.is_in_force == (verdict == "planned"), (entry.epoch, verdict, list(pushes.values()))
        verdicts[verdict] += 1


@pytest.mark.parametrize(
    "seeds", [range(12), pytest.param(range(12, 132), marks=[pytest.mark.release, pytest.mark.timeout(600)])], ids=str
)
def test_a_push_has_a_button_exactly_if_its_rollback_is_planned(seeds: range, monkeypatch: pytest.MonkeyPatch) -> None:
    verdicts = Counter[str]()
    for seed in seeds:
        random = Random(seed)
        # In some histories, this host has missed the first pushes.
        known_since = random.choice([0, 0, 3])
        monkeypatch.setattr(Completeness, "is_complete_at", lambda _, epoch, since=known_since: epoch >= since)
        with InMemoryFleet(manual_clock=True) as fleet:
            fleet.join(Redis, instance="one")
            fleet.join(Db, instance="one")
            for _ in range(20):
                with suppress(PushError):
                    take_step(fleet, random, THEMES[seed % len(THEMES)])
                judge(fleet, verdicts)
    refusals = "overlaps it", "have replaced", "expired", "no longer known", "cannot restore both"
    for expected in "planned", "without effect", *refusals:
        assert any(expected in verdict for verdict in verdicts), expected
