"""The display of a canary rollout: one line per stage."""

import sys
from collections.abc import Sequence
from shutil import get_terminal_size
from typing import Any, NamedTuple, TextIO

from msgspec import to_builtins

from tars_settings.cli.terminal.output import to_local_time
from tars_settings.cli.terminal.style import Line, Span, Style, styled
from tars_settings.cli.views.common import format_callbacks, format_cell
from tars_settings.durations import format_duration
from tars_settings.fleet.display import format_key, format_user, mask_rollout
from tars_settings.fleet.history import Rollout, Stage, StageState
from tars_settings.fleet.push import WorkerKey
from tars_settings.fleet.rollout import StageWork, format_work, is_untested
from tars_settings.fleet.snapshot import FleetSnapshot
from tars_settings.protocol.reasons import is_canary
from tars_settings.text import plural

BAR_WIDTH = 24
MIN_BAR_WIDTH = 6


class _Look(NamedTuple):
    """How the line of a stage is drawn."""

    symbol: str
    ascii_symbol: str
    symbol_style: Style
    name_style: Style
    text_style: Style


_LOOKS: dict[StageState, _Look] = {
    "done": _Look("✓", "+", symbol_style="good", name_style="plain", text_style="plain"),
    "running": _Look("▸", ">", symbol_style="active", name_style="plain", text_style="active"),
    "stalled": _Look("!", "!", symbol_style="warning", name_style="plain", text_style="warning"),
    "aborted": _Look("✗", "x", symbol_style="bad", name_style="plain", text_style="bad"),
    "expired": _Look("✗", "x", symbol_style="bad", name_style="plain", text_style="bad"),
    "pending": _Look("·", "-", symbol_style="dim", name_style="dim", text_style="dim"),
    "skipped": _Look("·", "-", symbol_style="dim", name_style="dim", text_style="dim"),
}


def describe_rollout(snapshot: FleetSnapshot, rollout: Rollout) -> dict[str, Any]:
    """Return a rollout for `--json`, with secrets masked."""
    return dict(to_builtins(mask_rollout(snapshot, rollout)))


def format_stages(
    rollout: Rollout,
    now_unix_s: float,
    bake_left_s: float | None,
    stream: TextIO,
    work: Sequence[StageWork] = (),
    awaited: Sequence[WorkerKey] = (),
) -> list[Line]:
    """Return one line per stage. *bake_left_s* is None while the running stage is not baking.

    *awaited* are the callbacks that have outlasted the bake time.
    Symbols and a bar appear only on a terminal. The bar takes only the space that is left.
    """
    names = [stage.scope.partition("@")[2] or "all" for stage in rollout.stages]
    counts = [_format_count(stage) for stage in rollout.stages]
    name_width = max(map(len, names))
    count_width = max(map(len, counts))
    next_start_unix_s = now_unix_s + (rollout.bake_s if bake_left_s is None else bake_left_s)
    work_by_scope = {tested.scope: tested for tested in work}
    lines = []
    for stage, name, count in zip(rollout.stages, names, counts, strict=True):
        look = _LOOKS[stage.state]
        is_short_of_workers = stage.applied is not None and stage.applied != stage.total
        start = Line(
            _format_symbol(look, stream),
            Span(f"{name:{name_width}}  ", look.name_style),
            Span(f"{count:{count_width}}  ", "warning" if is_short_of_workers else look.name_style),
        )
        if stage.state == "running" and awaited:
            progress = styled(f"waiting for {format_callbacks(awaited)}", look.text_style)
        elif stage.state == "running" and bake_left_s is not None:
            progress = _format_baking(rollout, bake_left_s, stream, used_width=len(str(start)))
        elif stage.state in ("done", "aborted") and stage.scope in work_by_scope:
            progress = _format_tested(stage, rollout, work_by_scope[stage.scope])
        elif stage.state == "pending" and bake_left_s == 0:
            # The running stage's bake time has ended, but this later stage has not started, and may never start. So do
            # not show a start time.
            progress = styled("not started", look.text_style)
        else:
            progress = styled(_describe(stage, rollout, next_start_unix_s), look.text_style)
        lines.append(Line(start, progress))
        if stage.state == "pending":
            next_start_unix_s += rollout.bake_s
    return lines


def _is_unicode_terminal(stream: TextIO) -> bool:
    return stream.isatty() and (stream.encoding or "").lower().startswith("utf")


def _format_symbol(look: _Look, stream: TextIO) -> Span:
    if _is_unicode_terminal(stream):
        symbol = look.symbol
    elif stream.isatty():
        symbol = look.ascii_symbol
    else:
        symbol = " "
    return Span(f"{symbol} ", look.symbol_style)


def _format_count(stage: Stage) -> str:
    workers = plural(stage.total, "worker")
    return workers if stage.applied is None else f"{stage.applied:,}/{workers}"


def _format_baking(rollout: Rollout, bake_left_s: float, stream: TextIO, *, used_width: int) -> Line:
    """Return the bake time that is left, after a progress bar if the terminal can draw one and has room for it."""
    time_left = f"{format_duration(bake_left_s)} left"
    room = get_terminal_size().columns - used_width - len("  59m59s left ")
    if not _is_unicode_terminal(stream) or room < MIN_BAR_WIDTH:
        return Line(time_left)
    width = min(BAR_WIDTH, room)
    done = 1 - bake_left_s / max(1, rollout.bake_s)
    filled = round(width * min(1, max(0, done)))
    return Line(Span("━" * filled, "active"), Span("─" * (width - filled), "dim"), "  ", time_left)


def _format_tested(stage: Stage, rollout: Rollout, work: StageWork) -> Line:
    if stage.state == "aborted":
        return styled(f"aborted: {format_work(work)}", "bad")
    other_evidence = "" if work.subjects else f"no new problems in {format_duration(rollout.bake_s)}, "
    return Line(other_evidence, Span(format_work(work), "warning" if is_untested(work) else "plain"))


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
    stages: set[tuple[str, int]] = set()
    for other in snapshot.scopes(scope):
        for assignment in snapshot.assignments(other):
            if is_canary(assignment):
                stages.add((assignment.scope, assignment.epoch))
    if not stages:
        return []
    rollouts = snapshot.rollouts(scope)
    return [rollout for rollout in rollouts if rollout.is_active and not stages.isdisjoint(rollout.pushes)]


def without_stages(values: Sequence[dict[str, Any]], rollouts: Sequence[Rollout]) -> list[dict[str, Any]]:
    """Return the temporary overrides that are not stages of *rollouts*."""
    stages: set[tuple[str, int]] = set()
    for rollout in rollouts:
        stages.update(rollout.pushes)
    return [value for value in values if (value["scope"], value["epoch"]) not in stages]


def format_rollouts(snapshot: FleetSnapshot, rollouts: Sequence[Rollout]) -> list[Line]:
    """Return, for `status`, what each active rollout changes, its stages, and the command that aborts it."""
    now = snapshot.pushes.now()
    lines: list[Line] = []
    for rollout in rollouts:
        service = rollout.service
        last_started = next(stage for stage in reversed(rollout.stages) if stage.epoch)
        reason = f": {rollout.reason}" if rollout.reason else ""
        lines += [
            Line(),
            Line(Span(f"Rollout to {service}", "strong"), f" by {format_user(snapshot, rollout)}{reason}"),
        ]
        for key, value in mask_rollout(snapshot, rollout).values.items():
            lines.append(Line(f"  {format_key(snapshot, service, key)}={format_cell(snapshot, service, key, value)}"))
        lines += format_stages(rollout, now, max(0, last_started.bake_ends_at - now), sys.stdout)
        if rollout.state == "stalled":
            left = format_duration(max(0, rollout.expires_at - now))
            lines.append(Line(Span(f"Stalled: {rollout.outcome}.", "warning")))
            lines.append(Line(f"The canary values expire in {left}."))
        lines.append(Line(f"To abort, run: tars-settings rollback {last_started.scope} {last_started.epoch}"))
    return lines
