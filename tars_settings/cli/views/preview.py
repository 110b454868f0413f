"""The preview of a push, as text and for `--json`: what changes, and which workers get the change."""

from collections.abc import Sequence
from functools import partial
from typing import Any

from msgspec import to_builtins
from msgspec.structs import replace

from tars_settings.cli.command import is_json
from tars_settings.cli.terminal.output import Result
from tars_settings.cli.terminal.style import Line, Span
from tars_settings.cli.views.common import impact_lines
from tars_settings.cli.views.diff import diff_lines
from tars_settings.fleet.display import Difference, format_key
from tars_settings.fleet.fleet import Fleet
from tars_settings.fleet.preview import describe_caveats, diff_plan, preview_plan, summarize_impact, with_plans
from tars_settings.fleet.push import PlannedPush, Renames, with_current_names
from tars_settings.fleet.snapshot import FleetSnapshot, format_value, masked_settings
from tars_settings.fleet.worker_values import ask_worker
from tars_settings.protocol.names import overlap


def preview(fleet: Fleet, plan: PlannedPush) -> Result:
    """Return the diff of a push and the workers that it affects."""
    return preview_together(fleet, [plan])[0]


def preview_together(fleet: Fleet, plans: Sequence[PlannedPush]) -> list[Result]:
    """Return the preview of each plan of one operation, as if all were published. Their scopes are distinct."""
    snapshot = fleet.snapshot(*(plan.scope for plan in plans))
    after = with_plans(snapshot, plans)
    return [_preview(fleet, plan, snapshot, after) for plan in plans]


def _preview(fleet: Fleet, plan: PlannedPush, snapshot: FleetSnapshot, after: FleetSnapshot) -> Result:
    scope = plan.scope
    effects, formatter = preview_plan(snapshot, plan, after), partial(format_value, snapshot, scope)
    summary = summarize_impact(effects.impact, is_invalid=bool(plan.objections))
    lines = [Line(Span(scope, "strong"), "  ", Span(summary, "dim"))]
    lines += diff_lines(effects.differences, formatter)
    lines += _format_unchanged(snapshot, plan, effects.unchanged)
    lines += impact_lines(describe_caveats(snapshot, effects))
    # Only --json prints the whole values. Skip them otherwise, because finding them can take a query to a worker.
    changes = _whole_values(fleet, snapshot, after, plan) if is_json() else []
    data = {"scope": scope, "changes": changes, **to_builtins(effects)}
    return Result(data, lines, plan.objections)


def _format_unchanged(snapshot: FleetSnapshot, plan: PlannedPush, keys: Sequence[str]) -> list[Line]:
    """Return the lines for keys whose values stay the same. A move to a new name gets one line for both names."""
    renames, label = Renames(snapshot, plan.scope), partial(format_key, snapshot, plan.scope)
    moves = {}
    for new, old in renames.find_old_names(plan.changes.values).items():
        moves[old] = moves[new] = f"  ~ {label(new)}: moves from {old}, with the same value"
    lines = {}
    for key in keys:
        if key in moves:
            lines[moves[key]] = Line(moves[key])
        else:
            lines[key] = Line(Span(f"  = {label(key)}: unchanged", "dim"))
    return list(lines.values())


def format_plan(snapshot: FleetSnapshot, plan: PlannedPush) -> list[Line]:
    """Return the scope of a plan with its diff, and without its impact."""
    return _format_diff(snapshot, plan.scope, diff_plan(snapshot, plan))


def _format_diff(snapshot: FleetSnapshot, scope: str, differences: Sequence[Difference]) -> list[Line]:
    if not differences:
        return []
    return [Line(Span(scope, "strong")), *diff_lines(differences, partial(format_value, snapshot, scope))]


def with_differences(result: Result, before: FleetSnapshot, plan: PlannedPush) -> Result:
    """Return the report of a push, preceded by what the push has changed since the snapshot *before*."""
    differences = diff_plan(before, plan)
    data = result.data | {"differences": to_builtins(differences)} if isinstance(result.data, dict) else result.data
    return replace(result, data=data, text=[*_format_diff(before, plan.scope, differences), *result.text])


def _whole_values(
    fleet: Fleet, snapshot: FleetSnapshot, after: FleetSnapshot, plan: PlannedPush
) -> list[dict[str, Any]]:
    """Return the current and new value of each key, with secrets masked."""
    scope, changes = plan.scope, with_current_names(snapshot, plan)
    settings = masked_settings(snapshot, scope, *changes.keys, in_use=ask_worker(fleet, scope, changes.keys))
    current = {setting.info.key: setting.value for setting in settings}
    new = after.mask(scope, changes.values)
    described = []
    for key in changes.keys:
        if key in current:
            present = current[key]
        else:
            # The key is not a setting itself. For a nested model such as `audio`, show the settings inside it. For a
            # dict entry such as `limits.ann`, show the whole dict.
            present = {other: value for other, value in current.items() if overlap(other, key)}
        described.append({"key": key, "present": present, "new": new.get(key), "is_unset": key not in new})
    return described
