"""Answers about a dict whose default contains further dicts or models, compared with the worker's object."""

from itertools import permutations
from typing import Any

import pytest
from pydantic import BaseModel

from tars_settings import Settings
from tars_settings.ui.views.page_state import describe_page
from tests.support.command_line import Person

DEFAULT = {"p": {"low": {"a": 1}, "high": {"b": 2}}, "q": {"low": {}, "high": {"c": 3}}}
CHANGES = [("tiers.p", {"low": {"x": 4}}), ("tiers.p.high", {"y": 5}), ("tiers.p.low.z", 6), ("tiers.q.high", {})]


class Tier(BaseModel):
    low: dict[str, int] = {}
    high: dict[str, int] = {}


class Typed(Settings, service="app"):
    tiers: dict[str, dict[str, dict[str, int]]] = DEFAULT


class Untyped(Settings, service="app"):
    tiers: dict[str, Any] = DEFAULT


class WithModels(Settings, service="app"):
    tiers: dict[str, Tier] = {name: Tier(**fields) for name, fields in DEFAULT.items()}


@pytest.mark.parametrize("model", [Typed, Untyped, WithModels])
@pytest.mark.parametrize("first_scope", ["_all", "app"])
def test_reads_show_the_entries_that_the_worker_holds(tars_fleet, model, first_scope):
    live = tars_fleet.join(model, groups=["oslo"])
    scopes = first_scope, "app"
    for changes in permutations(CHANGES, 2):
        for scope, (key, value) in zip(scopes, changes, strict=True):
            tars_fleet.push(scope, {key: value})
            (setting,) = tars_fleet.settings("app")
            assert setting.value == live.current.model_dump()["tiers"], changes
        (in_group,) = describe_page(tars_fleet, "app@oslo").settings
        assert in_group.inherited == in_group.text
        for scope in scopes:
            tars_fleet.push(scope, unset=["tiers"])


def test_the_preview_and_the_history_show_the_default_entries_that_go(tars_fleet, tmp_path):
    live = tars_fleet.join(Typed)
    ann = Person("ann", tmp_path)
    push = "push", "app", 'tiers.p.high:={"y": 5}'
    assert "- tiers.p.high.b: 2" in ann.type(*push, "--dry-run")
    ann.type(*push)
    assert live.current.tiers["p"]["high"] == {"y": 5}
    assert "- tiers.p.high.b: 2" in ann.type("history", "app")
