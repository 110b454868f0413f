"""The text that describes the impact of a push, for both the terminal and the web UI."""

from functools import partial

from msgspec import UNSET

from tars_settings.fleet.display.diff_lines import value_text
from tars_settings.fleet.display.impacts import ImpactLine, WorkerEffect, describe_effects
from tars_settings.fleet.display.setting_keys import format_key
from tars_settings.fleet.display.worker_names import WorkerNames
from tars_settings.fleet.preview.impact import Caveat, Impact
from tars_settings.fleet.preview.preview import Preview
from tars_settings.fleet.snapshot.formatting import format_value
from tars_settings.fleet.snapshot.snapshot import FleetSnapshot
from tars_settings.text import plural


def summarize_impact(impact: Impact, *, is_invalid: bool = False) -> str:
    """Return how many workers would get the full change, as a phrase."""
    if not impact.workers:
        return "no known workers"
    if is_invalid:
        return "fails validation, so workers may reject it"
    return f"{impact.online + impact.offline:,} of {plural(impact.workers, 'worker')} would get the full change"


def describe_caveats(snapshot: FleetSnapshot, preview: Preview) -> list[ImpactLine]:
    """Return one line for each reason why workers would not change as the diff shows, or might not."""
    formatter = partial(format_value, snapshot, preview.scope)
    typed = partial(format_key, snapshot, preview.scope)
    effects = []
    for caveat in preview.impact.caveats:
        value = "" if caveat.value is UNSET else value_text(caveat.key, caveat.value, formatter)
        effects.append(WorkerEffect(_effect_kind(caveat), caveat.workers, typed(caveat.key), caveat.source, value))
    changed = {difference.key for difference in preview.differences}.union(preview.unchanged)
    return describe_effects(effects, WorkerNames(snapshot.workers(preview.scope)), list(map(typed, changed)))


def _effect_kind(caveat: Caveat) -> str:
    if caveat.kind == "offline":
        return "unreachable"
    if caveat.kind == "restart" and caveat.is_uncertain:
        return "may restart"
    return caveat.kind
