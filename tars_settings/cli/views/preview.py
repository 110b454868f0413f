"""The preview of a push, as text and for `--json`: what changes, and which workers get the change."""

from collections import defaultdict
from collections.abc import Iterator, Mapping
from functools import partial
from typing import Any

from msgspec import UNSET, to_builtins
from msgspec.structs import replace

from tars_settings.cli.terminal.output import Result
from tars_settings.cli.terminal.style import Line, Span
from tars_settings.cli.views.diff import diff_lines
from tars_settings.fleet.fleet import Fleet, ask_worker
from tars_settings.fleet.history.log import Changes
from tars_settings.fleet.preview.display import Formatter, format_value, value_text
from tars_settings.fleet.preview.impact import Caveat, Impact, Kind
from tars_settings.fleet.preview.plan import preview_push
from tars_settings.fleet.snapshot.masking import masked_settings
from tars_settings.fleet.snapshot.snapshot import FleetSnapshot
from tars_settings.protocol.names import overlap
from tars_settings.text import list_names, plural

MAX_NAMES = 3
MAX_VALUE_LENGTH = 40
"""A longer overriding value is not printed, because it is not part of the change. `--json` has it."""

CAVEATS: dict[Kind, str] = {
    "frozen": "frozen by TARS_SETTINGS_FOLLOW",
    "unknown": "no setting {keys}",
    "stronger": "{keys} overridden by {source}",
    "hidden": "{keys} overridden by {source}",
    "local": "{keys} taken from {source} instead",
    "merged": "{keys} may be overridden by entries from {source}",
    "offline": "offline, so local overrides are unknown",
    "unreported": "local overrides are not reported",
    "restart": "restart needed for {keys}",
}
_SOURCES = {"": "local configuration", "argument": "an argument"}


def preview(fleet: Fleet, scope: str, changes: Changes, together_with: Mapping[str, Changes] = {}) -> Result:
    """Return the diff of a push and the workers that it affects. *together_with* is as in `preview_push`."""
    snapshot = fleet.snapshot(scope, *together_with)
    plan, formatter = preview_push(snapshot, scope, changes, together_with), partial(format_value, snapshot, scope)
    lines = [Line(Span(scope, "strong"), "  ", Span(_summarize(plan.impact), "dim"))]
    lines += diff_lines(plan.differences, formatter)
    lines += [Line(Span(f"  = {key}: unchanged", "dim")) for key in plan.unchanged]
    lines += _caveat_lines(plan.impact, formatter)
    return Result({"scope": scope, "changes": _whole_values(fleet, scope, changes), **to_builtins(plan)}, lines)


def with_differences(result: Result, before: FleetSnapshot, scope: str, changes: Changes) -> Result:
    """Return the report of a push, preceded by what the push has changed since the snapshot *before*."""
    differences = preview_push(before, scope, changes).differences
    lines = [Line(Span(scope, "strong")), *diff_lines(differences, partial(format_value, before, scope))]
    data = result.data | {"differences": to_builtins(differences)} if isinstance(result.data, dict) else result.data
    return replace(result, data=data, text=[*(lines if differences else ()), *result.text])


def _whole_values(fleet: Fleet, scope: str, changes: Changes) -> list[dict[str, Any]]:
    """Return the current and new value of each key, with secrets masked."""
    snapshot = fleet.snapshot(scope)
    settings = masked_settings(snapshot, scope, *changes.keys, in_use=ask_worker(fleet, scope, changes.keys))
    current, new = {setting.info.key: setting.value for setting in settings}, snapshot.mask(scope, changes.values)
    return [
        {
            "key": key,
            "present": current.get(key, {other: value for other, value in current.items() if overlap(other, key)}),
            "new": new.get(key),
            "is_unset": key not in new,
        }
        for key in changes.keys
    ]


def _summarize(impact: Impact) -> str:
    if not impact.workers:
        return "no known workers"
    states = f" ({impact.online:,} online, {impact.offline:,} offline)" if impact.offline else ""
    return f"{impact.online + impact.offline:,} of {plural(impact.workers, 'worker')} would get every change{states}"


def _caveat_lines(impact: Impact, formatter: Formatter) -> Iterator[Line]:
    """Yield one line for each reason and set of workers."""
    groups = defaultdict[object, list[Caveat]](list)
    for caveat in impact.caveats:
        groups[caveat.kind, caveat.source, caveat.workers].append(caveat)
    for first, *rest in groups.values():
        keys = ", ".join(_key_and_value(caveat, formatter) for caveat in (first, *rest))
        if first.kind == "stronger":
            is_own = all(name.partition("~")[0] == first.source for name in first.workers)
            source = "a worker override" if is_own else first.source or "group or worker overrides"
        else:
            source = _SOURCES.get(first.source, f"the {first.source}")
        text = CAVEATS[first.kind].format(keys=keys, source=source)
        count = len(first.workers)
        who = first.workers[0] if count == 1 else plural(count, "worker")
        names = f" ({list_names(first.workers, MAX_NAMES)})" if count > 1 else ""
        yield Line("  ", Span(f"! {who}: {text}", "warning"), Span(names, "dim"))


def _key_and_value(caveat: Caveat, formatter: Formatter) -> str:
    text = "" if caveat.value is UNSET else value_text(caveat.key, caveat.value, formatter)
    return f"{caveat.key} (stays {text})" if 0 < len(text) <= MAX_VALUE_LENGTH else caveat.key
