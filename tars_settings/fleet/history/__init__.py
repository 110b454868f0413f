"""The change history: past pushes, the local archive of journals behind it, and rollback planning."""

from tars_settings.fleet.history.inversions import MAX_CLOCK_SKEW_S
from tars_settings.fleet.history.log import PastPush, for_all_at
from tars_settings.fleet.history.restored import find_restored
from tars_settings.fleet.history.rollouts import ACTIVE_STATES, Rollout, RolloutState, Stage, StageState
from tars_settings.fleet.history.unfinished import find_open

__all__ = [
    "ACTIVE_STATES",
    "MAX_CLOCK_SKEW_S",
    "PastPush",
    "Rollout",
    "RolloutState",
    "Stage",
    "StageState",
    "find_open",
    "find_restored",
    "for_all_at",
]
