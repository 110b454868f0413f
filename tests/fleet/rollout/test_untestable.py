"""A rollout is refused exactly if its canaries would not hold what the final push gives to the service."""

from typing import Any

import pytest
from pydantic import BaseModel, SecretStr

from tars_settings import PushError, Settings


class Camera(BaseModel):
    url: str = ""
    fps: int = 30
    zones: dict[str, int] = {}


class Api(Settings, service="api"):
    routes: dict[str, int] = {}
    tree: dict[str, Any] = {}
    camera: Camera = Camera()
    cameras: dict[str, Camera] = {}
    tokens: dict[SecretStr, SecretStr] = {}


UNTESTABLE = {
    "entry": ({"routes": {"a": 1, "b": 2}}, {"routes": {"a": 1}}, "keep routes.b:"),
    "all entries": ({"routes.a": 1}, {"routes": {}}, "keep routes.a:"),
    "nested entry": ({"tree": {"x": {"y": {"a": 1, "b": 2}}}}, {"tree": {"x": {"y": {"a": 1}}}}, "keep tree.x.y.b:"),
    "below a pushed entry": ({"tree": {"x": {"a": 1, "b": 2}}}, {"tree.x": {"a": 1}}, "keep tree.x.b:"),
    "dict in a model": ({"camera.zones": {"a": 1, "b": 2}}, {"camera": {"zones": {"b": 2}}}, "keep camera.zones.a:"),
    "field": ({"camera.fps": 5}, {"camera": {"url": "u"}}, "keep camera.fps:"),
    "field in a dict": ({"cameras": {"a": {"fps": 5}}}, {"cameras": {"a": {"url": "u"}}}, "keep cameras.a.fps:"),
    "order": ({"routes": {"a": 1, "b": 2}}, {"routes": {"b": 2, "a": 1}}, "order of routes,"),
    "new entry first": ({"routes": {"b": 2}}, {"routes": {"a": 1, "b": 2}}, "order of routes,"),
    "nested order": ({"tree.x": {"a": 1, "b": 2}}, {"tree.x": {"b": 3, "a": 1}}, "order of tree.x,"),
    "order in a model": (
        {"cameras": {"a": {"zones": {"n": 1, "s": 2}}}},
        {"cameras": {"a": {"zones": {"s": 2, "n": 1}}}},
        "order of cameras.a.zones,",
    ),
}
TESTABLE = {
    "new entry last": ({"routes": {"b": 2}}, {"routes": {"b": 3, "a": 1}}),
    "one entry": ({"routes": {"a": 1, "b": 2}}, {"routes.a": 3}),
    "order of fields": ({"camera": {"url": "u", "fps": 5}}, {"camera": {"fps": 6, "url": "u"}}),
    "order of fields in a dict": ({"cameras.a": {"url": "u", "fps": 5}}, {"cameras": {"a": {"fps": 6, "url": "u"}}}),
    "field with its default": ({"camera": {"url": "u", "fps": 30}}, {"camera": {"url": "v"}}),
    "dict in a list": ({"tree.x": [{"a": 1, "b": 2}]}, {"tree.x": [{"b": 2}]}),
    "dict becomes null": ({"tree.x": {"a": 1}}, {"tree.x": None}),
}


@pytest.fixture
def canary(tars_fleet):
    return tars_fleet.join(Api, instance="c1")


def is_tested(fleet, canary, values, **options):
    """Run a rollout. Return whether the canary held the final values during its stage, in the same order."""
    staged = []

    def on_progress(progress):
        if progress.bake_left_s is not None:
            fleet.settle()
            staged.append(canary.current.model_dump_json())

    result = fleet.roll_out("api", values, canary="c1", bake_s=0, on_progress=on_progress, **options)
    fleet.settle()
    assert result.is_ok
    assert bool(result.warnings) == ("strict" in options)
    return staged[-1] == canary.current.model_dump_json()


@pytest.mark.parametrize(("old", "new", "text"), UNTESTABLE.values(), ids=UNTESTABLE)
def test_a_change_that_no_canary_runs_is_refused_unless_the_loss_is_accepted(tars_fleet, canary, old, new, text):
    tars_fleet.push("api", old)
    with pytest.raises(PushError, match=text):
        tars_fleet.roll_out("api", new, canary="c1", bake_s=0)
    assert not tars_fleet.history("api@c1")
    assert not is_tested(tars_fleet, canary, new, strict=False)


@pytest.mark.parametrize(("old", "new"), TESTABLE.values(), ids=TESTABLE)
def test_a_change_that_the_canaries_run_is_rolled_out(tars_fleet, canary, old, new):
    tars_fleet.push("api", old)
    assert is_tested(tars_fleet, canary, new)


def test_an_entry_that_the_whole_fleet_has_is_not_removed(tars_fleet, canary):
    tars_fleet.push("_all", {"routes": {"a": 1}})
    assert is_tested(tars_fleet, canary, {"routes": {"b": 2}})


def test_the_refusal_names_no_entry_of_a_secret_dict(tars_fleet, canary):
    tars_fleet.push("api", {"tokens": {"sesame": "ann", "barley": "ben"}})
    with pytest.raises(PushError, match="keep a part of tokens:") as raised:
        tars_fleet.check_rollout("api", {"tokens": {"barley": "ben"}}, canary="c1")
    assert "sesame" not in str(raised.value)
