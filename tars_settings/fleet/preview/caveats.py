"""The text that describes the impact of a push, for both the terminal and the web UI."""

from collections.abc import Mapping
from functools import partial

from msgspec import UNSET

from tars_settings.fleet.display.diff_lines import value_text
from tars_settings.fleet.display.impacts import ImpactLine, WorkerEffect, describe_effects, is_temporary_override
from tars_settings.fleet.display.setting_keys import format_key
from tars_settings.fleet.display.worker_names import WorkerNames
from tars_settings.fleet.preview.impact import Caveat, Impact
from tars_settings.fleet.preview.preview import Preview
from tars_settings.fleet.snapshot.formatting import format_value
from tars_settings.fleet.snapshot.snapshot import FleetSnapshot
from tars_settings.fleet.snapshot.workers import Worker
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
    workers = {worker.name: worker for worker in snapshot.workers(preview.scope)}
    effects = []
    for caveat in preview.impact.caveats:
        value = "" if caveat.value is UNSET else value_text(caveat.key, caveat.value, formatter)
        effect = WorkerEffect(_effect_kind(caveat), caveat.workers, typed(caveat.key), caveat.source, value)
        effects.append(effect._replace(is_temporary=_keeps_temporary_override(snapshot, caveat, workers)))
    changed = {difference.key for difference in preview.differences}.union(preview.unchanged)
    return describe_effects(effects, WorkerNames(workers.values()), list(map(typed, changed)))


def _keeps_temporary_override(snapshot: FleetSnapshot, caveat: Caveat, workers: Mapping[str, Worker]) -> bool:
    if caveat.kind != "stronger":
        return False
    views = {snapshot.worker_views.of(workers[name]) for name in caveat.workers if name in workers}
    return bool(views) and all(is_temporary_override(view, caveat.source, caveat.key) for view in views)


def _effect_kind(caveat: Caveat) -> str:
    if caveat.kind == "offline":
        return "unreachable"
    if caveat.kind == "restart" and caveat.is_uncertain:
        return "may restart"
    return caveat.kind
