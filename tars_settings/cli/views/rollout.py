"""The display of a canary rollout: one line per stage."""

import sys
from collections.abc import Sequence
from shutil import get_terminal_size
from typing import Any, TextIO

from msgspec import to_builtins

from tars_settings.cli.terminal.output import format_duration, to_local_time
from tars_settings.cli.terminal.style import Line, Span, Style
from tars_settings.cli.views.common import format_cell
from tars_settings.fleet.display import format_key, format_user, mask_rollout
from tars_settings.fleet.history import Rollout, Stage, StageState
from tars_settings.fleet.snapshot import FleetSnapshot
from tars_settings.protocol.reasons import is_canary
from tars_settings.text import plural

BAR_WIDTH = 24
_MARKS: dict[StageState, tuple[str, str, Style]] = {
    "done": ("✓", "+", "good"),
    "running": ("▸", ">", "active"),
    "stalled": ("!", "!", "warning"),
    "aborted": ("✗", "x", "bad"),
    "expired": ("✗", "x", "bad"),
    "pending": ("·", "-", "dim"),
    "skipped": ("·", "-", "dim"),
}
"""The symbol of each state, its ASCII replacement, and its style."""


def describe_rollout(snapshot: FleetSnapshot, rollout: Rollout) -> dict[str, Any]:
    """Return a rollout for `--json`, with secrets masked."""
    return dict(to_builtins(mask_rollout(snapshot, rollout)))


def format_stages(rollout: Rollout, now_unix_s: float, bake_left_s: float | None, stream: TextIO) -> list[Line]:
    """Return one line per stage. *bake_left_s* is None while the running stage is not baking.

    Symbols and a bar appear only on a terminal. The bar takes only the space that is left.
    """
    is_unicode = stream.isatty() and (stream.encoding or "").lower().startswith("utf")
    names = [stage.scope.partition("@")[2] or "all" for stage in rollout.stages]
    counts = [_format_count(stage) for stage in rollout.stages]
    name_width, count_width = max(map(len, names)), max(map(len, counts))
    starts_at = now_unix_s + (rollout.bake_s if bake_left_s is None else bake_left_s)
    lines = []
    for stage, name, count in zip(rollout.stages, names, counts, strict=True):
        symbol, ascii_symbol, style = _MARKS[stage.state]
        base: Style = "dim" if style == "dim" else "plain"
        line = Line(
            Span(f"{symbol if is_unicode else ascii_symbol} " if stream.isatty() else "  ", style),
            Span(f"{name:{name_width}}  ", base),
            Span(f"{count:{count_width}}  ", base if stage.applied in (None, stage.total) else "warning"),
        )
        if stage.state == "running" and bake_left_s is not None:
            left = f"{format_duration(bake_left_s)} left"
            room = get_terminal_size().columns - len(str(line)) - len("  59m59s left ")
            done = 1 - bake_left_s / max(1, rollout.bake_s)
            lines.append(Line(line, _bar(done, min(BAR_WIDTH, room) if is_unicode else 0), left))
        elif stage.state == "pending" and bake_left_s == 0:  # The stage is overdue, and may never start.
            lines.append(Line(line, Span("not started", style)))
        else:
            lines.append(Line(line, Span(_describe(stage, rollout, starts_at), base if style == "good" else style)))
        starts_at += rollout.bake_s if stage.state == "pending" else 0
    return lines


def _format_count(stage: Stage) -> str:
    workers = plural(stage.total, "worker")
    return workers if stage.applied is None else f"{stage.applied:,}/{workers}"


def _bar(done: float, width: int) -> Line:
    if width < BAR_WIDTH // 4:
        return Line()
    filled = round(width * min(1, max(0, done)))
    return Line(Span("━" * filled, "active"), Span("─" * (width - filled), "dim"), "  ")


def _describe(stage: Stage, rollout: Rollout, starts_at: float) -> str:
    match stage.state:
        case "done" if stage.scope == rollout.service:
            return "promoted"
        case "done":
            return f"no new problems in {format_duration(rollout.bake_s)}"
        case "running":
            return "waiting for workers"
        case "pending":
            return f"at {to_local_time(starts_at):%H:%M}"
        case "skipped":
            return "not reached"
        case _:
            return stage.state


def active_rollouts(snapshot: FleetSnapshot, scope: str) -> list[Rollout]:
    """Return the running and stalled rollouts that affect a scope. Reads the history only if a stage is in effect."""
    stages = {(a.scope, a.epoch) for it in snapshot.scopes(scope) for a in snapshot.assignments(it) if is_canary(a)}
    rollouts = snapshot.rollouts(scope) if stages else []
    return [rollout for rollout in rollouts if rollout.is_active and not stages.isdisjoint(rollout.pushes)]


def without_stages(values: Sequence[dict[str, Any]], rollouts: Sequence[Rollout]) -> list[dict[str, Any]]:
    """Return the temporary overrides that are not stages of *rollouts*."""
    stages = {push for rollout in rollouts for push in rollout.pushes}
    return [value for value in values if (value["scope"], value["epoch"]) not in stages]


def format_rollouts(snapshot: FleetSnapshot, rollouts: Sequence[Rollout]) -> list[Line]:
    """Return, for `status`, what each active rollout changes, its stages, and the command that aborts it."""
    lines, now = list[Line](), snapshot.pushes.now()
    for rollout in rollouts:
        service, stage = rollout.service, next(it for it in reversed(rollout.stages) if it.epoch)
        reason = f": {rollout.reason}" if rollout.reason else ""
        lines += [
            Line(),
            Line(Span(f"Rollout to {service}", "strong"), f" by {format_user(snapshot, rollout)}{reason}"),
        ]
        for key, value in mask_rollout(snapshot, rollout).values.items():
            lines.append(Line(f"  {format_key(snapshot, service, key)}={format_cell(snapshot, service, key, value)}"))
        lines += format_stages(rollout, now, max(0, stage.bake_ends_at - now), sys.stdout)
        if rollout.state == "stalled":
            left = format_duration(max(0, rollout.expires_at - now))
            lines.append(Line(Span(f"Stalled: {rollout.outcome}.", "warning")))
            lines.append(Line(f"The canary values expire in {left}."))
        lines.append(Line(f"To abort, run: tars-settings rollback {stage.scope} {stage.epoch}"))
    return lines
