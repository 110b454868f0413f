"""Running canary rollouts: applying new values to some groups before the whole service receives them.

`runner` has the sequence of stages, and `canaries` pushes and monitors them. `loads` follows their callbacks,
and `verdict` judges the work that they have done. Reading the state of a rollout belongs to `history.rollouts`.
"""

from tars_settings.fleet.rollout.ending import find_rollout, plan_abort
from tars_settings.fleet.rollout.exemptions import Exemptions
from tars_settings.fleet.rollout.request import DEFAULT_BAKE_S, parse_groups, would_change
from tars_settings.fleet.rollout.runner import RolloutResult
from tars_settings.fleet.rollout.stage_work import format_work
from tars_settings.fleet.rollout.untestable import find_untestable
from tars_settings.fleet.rollout.verdict import StageWork, is_untested

__all__ = [
    "DEFAULT_BAKE_S",
    "Exemptions",
    "RolloutResult",
    "StageWork",
    "find_rollout",
    "find_untestable",
    "format_work",
    "is_untested",
    "parse_groups",
    "plan_abort",
    "would_change",
]
