"""While `apply` runs, a worker holds either its old value or its new one."""

import json
from itertools import product

import pytest

from tars_settings import Settings
from tars_settings.fleet.pipeline import PushPipeline
from tests.support.command_line import OldSttSettings
from tests.support.operators import skip_validation
from tests.support.sampling import sample

pytestmark = pytest.mark.in_memory

SCOPES = ["app", "app@edge", "app@kitchen"]
LAYOUTS = list(product([True, False], repeat=len(SCOPES)))
"""Which of the scopes set the value."""


class App(Settings, service="app"):
    provider: str = "a"
    model: str = "default"
    limits: dict[str, int] = {}


@pytest.fixture
def apply(ann, join, tmp_path, monkeypatch):
    """Applies sections by scope. Returns the worker's settings after each push, and the scopes of the JSON lines."""
    live, states, publish = join("kitchen", App, TARS_SETTINGS_GROUPS="edge,gpu"), [], PushPipeline.publish

    def publish_and_look(*arguments, **options):
        result = publish(*arguments, **options)
        states.append(live.current)
        return result

    def apply(sections, *options):
        states[:] = [live.current]
        (tmp_path / "fleet.json").write_text(json.dumps(sections))
        result = ann.run("apply", tmp_path / "fleet.json", "--prune", "--json", *options)
        assert result.exit_code == 0, result.output
        return states, [json.loads(line)["scope"] for line in result.stdout.splitlines()[:-1]]

    monkeypatch.setattr(PushPipeline, "publish", publish_and_look)
    return apply


def sections(layout, commit):
    pairs = zip(SCOPES, layout, strict=True)
    return {scope: {"model": f"{commit} {scope}"} if is_set else {} for scope, is_set in pairs}


@pytest.mark.parametrize("old", sample(LAYOUTS, every=3))
def test_no_commit_shows_a_third_value(apply, old):
    for new in LAYOUTS:
        apply(sections(old, "old"))
        states, listed = apply(sections(new, "new"))
        assert {state.model for state in states} == {states[0].model, states[-1].model}, new
        assert listed == sorted(listed, key=SCOPES.index)
        assert len(listed) == len(states) - 1


def test_a_newly_pinned_entry_of_a_dict_keeps_its_value(apply):
    apply({"app": {"limits": {"a": 1}}, "app@edge": {"limits": {"b": 1}}})
    states, _ = apply({"app": {"limits": {"a": 2}}, "app@edge": {"limits": {"a": 1, "b": 1}}})
    assert {state.limits["a"] for state in states} == {1}


def test_a_promoted_entry_of_a_dict_stays_in_its_group(apply):
    apply({"app": {"limits": {"a": 1}}, "app@edge": {"limits": {"b": 2, "c": 2}}})
    states, _ = apply({"app": {"limits": {"a": 1, "b": 2}}, "app@edge": {"limits": {"c": 2}}})
    assert {state.limits.get("b") for state in states} == {2}


def test_a_group_that_repeats_a_changed_value_switches_in_one_step(apply):
    apply({"app@edge": {"model": "a2"}})
    states, _ = apply({"app": {"provider": "b", "model": "b1"}, "app@edge": {"provider": "b", "model": "b2"}})
    assert {(state.provider, state.model) for state in states} == {("a", "a2"), ("b", "b2")}


def test_new_overrides_of_two_groups_are_pushed_in_reverse_order_of_their_names(apply):
    states, _ = apply({"app": {"model": "a"}, "app@edge": {"model": "b"}, "app@gpu": {"model": "c"}})
    assert {state.model for state in states} == {"default", "c"}


def test_a_forced_apply_starts_with_the_widest_scope(apply):
    states, _ = apply({"app": {"model": "large"}, "app@edge": {"model": "small"}}, "--force")
    assert [state.model for state in states] == ["default", "large", "small"]


def test_json_lists_the_pushes_up_to_a_failed_one(ann, join, tmp_path, monkeypatch):
    join("attic", OldSttSettings), join("kitchen", TARS_SETTINGS_GROUPS="edge")
    skip_validation(monkeypatch)
    (tmp_path / "fleet.yaml").write_text("stt-worker: {vad_threshold: 0.9}\nstt-worker@edge: {vad_threshold: 0.5}")
    result = ann.run("apply", tmp_path / "fleet.yaml", "--json")
    pushes = [(line["scope"], line["is_ok"]) for line in map(json.loads, result.stdout.splitlines())]
    assert (result.exit_code, pushes) == (1, [("stt-worker", False), ("stt-worker@edge", True)])


@pytest.mark.parametrize(
    ("old", "new"),
    [
        (
            {"app": {"provider": "b", "model": "b1"}, "app@edge": {"provider": "c"}},
            {"app": {"provider": "d", "model": "d1"}, "app@edge": {"model": "d2"}},
        ),
        (
            {"app@edge": {"model": "a1"}, "app@gpu": {"provider": "b"}},
            {"app@edge": {"provider": "c"}, "app@gpu": {"model": "c1"}},
        ),
    ],
    ids=["no safe order", "overlapping groups"],
)
def test_a_commit_that_would_show_a_third_value_is_refused(ann, apply, tmp_path, old, new):
    apply(old)
    history = ann.read("history", "app")
    (tmp_path / "new.json").write_text(json.dumps(new))
    assert "Split the commit" in ann.type("apply", tmp_path / "new.json", "--prune", exit_code=1)
    assert ann.read("history", "app") == history

    states = [*apply({scope: old[scope] | new[scope] for scope in old})[0]]
    states += apply(new)[0]
    for name in ("provider", "model"):
        assert {getattr(state, name) for state in states} == {getattr(states[0], name), getattr(states[-1], name)}
