"""Rollouts in the model: whatever their end, workers hold what the pushes in the history imply."""

import math
from dataclasses import replace
from itertools import count

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from tests.model.generated.generator import generate_shape
from tests.model.hosts import to_key
from tests.model.machine import THOUSANDS, FleetMachine, pick
from tests.model.reference import Entry
from tests.model.shapes import NUMBER, SHAPES


def with_nested_number(seed):
    """Return the shape of a generated class, whose only key is a number inside a model or dict."""
    attempts = count()
    while True:
        shape = generate_shape(f"rollout {seed} {next(attempts)}")
        for key, patterns in shape.keys.items():
            if "." in key and patterns == [NUMBER] and not shape.has_union:
                return replace(shape, keys={key: patterns}, environment={})


def roll_out(machine, thousands):
    """Roll out a value to `west`, then `east`, and check all workers after each stage."""
    text = pick(machine.shape.keys, 0)
    key, value = to_key(text), machine._fill(machine.shape.keys[text][0], thousands)
    canaries = {}

    def follow(progress):
        scope, epoch = progress.push.scope, progress.push.epoch
        own = machine.scopes[scope]
        if progress.push.is_complete and all(push.revision != epoch for push in own.pushes):
            own.push(epoch, [Entry(key, value, math.inf if scope == "app" else machine.now + 300)])
            if scope != "app":
                canaries[scope] = own.pushes[-1]
            machine.fleet.settle()
            machine._check([key])

    options = {"canary": ["west", "east"], "bake_s": 0, "force": True, "on_progress": follow}
    rollout = machine.fleet.roll_out("app", {text: value}, **options).rollout
    for scope, push in canaries.items():
        machine.scopes[scope].undo(machine.fleet.last_epoch(scope), push)
    machine._check([key], is_undo=True)
    is_everywhere = all(value in state.values for state in machine.states.values())
    assert (rollout.state == "completed") == is_everywhere


@pytest.mark.parametrize("shape", [*SHAPES[:2], *map(with_nested_number, range(2))], ids=lambda shape: shape.name)
@settings(max_examples=3, deadline=None, derandomize=True)
@given(history=st.lists(st.sampled_from(THOUSANDS), min_size=1, max_size=3))
@example(history=[6, 2, 5, 3])  # 6,000 is invalid in the first stage, and 5,000 in the second.
def test_workers_hold_a_value_only_after_a_completed_rollout(shape, history):
    machine = FleetMachine(shape)
    try:
        for thousands in history:
            roll_out(machine, thousands)
            assert all(map(machine._twin, machine.hosts)), "an invalid value has stayed"
    finally:
        machine.teardown()
