"""Rollouts that a test takes through their stages itself."""

from collections.abc import Callable, Mapping, Sequence
from typing import Any

from tars_settings import Fleet
from tars_settings.fleet.changes import Changes
from tars_settings.fleet.rollout.canaries import Canaries
from tars_settings.fleet.rollout.request import RolloutRequest


def make_canaries(fleet: Fleet, plan: RolloutRequest) -> Canaries:
    """Return the stages of a rollout, none of which has started."""
    return Canaries(fleet.pipeline, plan)


def abandon_rollout(
    fleet: Fleet, service: str, values: Mapping[str, Any], groups: Sequence[str], *, stages: int = 1, **options: Any
) -> Callable[[], object]:
    """Start the first *stages* of a rollout and do nothing more, like an operator that is killed.

    The stage after the last group is the promotion. *options* are `bake_s`, `timeout_s` and `by`.
    Returns a function that starts the next stage, like an operator that was only suspended.
    """
    canaries = make_canaries(fleet, RolloutRequest(service, Changes(values), tuple(groups), **options))
    canaries.check()
    for stage in range(stages):
        canaries.push(stage)
    return lambda: canaries.push(stages)
