"""Renders timeline entries: as records under day headings for a terminal, and as one line each for pipes."""

from collections.abc import Iterable, Iterator
from datetime import date, timedelta
from itertools import groupby

from tars_settings.cli.terminal.output import format_time, to_local_time
from tars_settings.cli.terminal.style import Line, Span, Style
from tars_settings.cli.terminal.wrapping import escape, measure
from tars_settings.cli.views.diff import style_lines
from tars_settings.fleet.display import (
    TimelineEntry,
    format_author,
    format_changes,
    format_label,
    format_ttl,
    format_user,
)
from tars_settings.fleet.history import Rollout, Stage
from tars_settings.fleet.snapshot import FleetSnapshot

MARGIN = len("12:00  ")
MAX_WIDTH = 100
"""On a wider terminal, the revision would be too far from its record."""

_STATE_STYLES: dict[str, Style] = {
    "running": "active",
    "completed": "good",
    "done": "good",
    "stalled": "warning",
    "expired": "warning",
    "aborted": "bad",
}


def format_records(snapshot: FleetSnapshot, entries: Iterable[TimelineEntry], width: int) -> Iterator[Line]:
    """Yield the lines of a record for each entry, under a heading for each day."""
    for number, (day, some) in enumerate(groupby(entries, lambda entry: to_local_time(entry.at).date())):
        if number:
            yield Line()
        yield Line(Span(_format_day(day), "strong"))
        for entry in some:
            yield from _format_record(snapshot, entry, min(width, MAX_WIDTH))


def format_line(snapshot: FleetSnapshot, entry: TimelineEntry) -> Line:
    """Return everything about an entry on one line, so that a line that `grep` finds makes sense on its own."""
    action = Span(f"revision {entry.epoch}", "dim") if entry.epoch else "rollout"
    label = _label(entry)
    notes = [_join([part for part in (label, Line(entry.reason)) if str(part)], ": ")]
    if rollout := entry.rollout:
        notes = [Line(entry.reason), label, *(_format_stage(stage) for stage in rollout.stages[:-1])]
    notes = [note for note in notes if str(note)]
    return Line(
        Span(format_time(entry.at), "dim"),
        "  ",
        Span(entry.scope, "active"),
        ": ",
        action,
        f" by {format_author(entry, format_user(snapshot, entry))}: ",
        _join(_change_lines(snapshot, entry, is_aligned=False), "; "),
        f" {format_ttl(entry)}" if entry.for_s else "",
        Line(" (", _join(notes, "; "), ")") if notes else "",
    )


def _format_record(snapshot: FleetSnapshot, entry: TimelineEntry, width: int) -> Iterator[Line]:
    """Yield a head with the revision at its right edge, then the details. A reason that does not fit comes last."""
    time = Span(f"{to_local_time(entry.at):%H:%M}", "dim")
    head = Line(time, "  ", Span(entry.scope, "active"), f"  {format_author(entry, format_user(snapshot, entry))}")
    revision = f"revision {entry.epoch}" if entry.epoch else ""
    room = width - len(revision) - 2

    head_with_reason = Line(head, f": {entry.reason}")
    does_reason_fit = measure(escape(head_with_reason)) <= room
    if entry.reason and does_reason_fit:
        head = head_with_reason
    gap = ""
    if revision:
        gap = " " * max(2, room + 2 - measure(escape(head)))
    yield Line(head, gap, Span(revision, "dim"), indent=MARGIN)

    details = [*_change_lines(snapshot, entry, is_aligned=True), _label(entry)]
    if entry.for_s:
        details.append(Line(Span(f"Temporary, {format_ttl(entry)}", "warning")))
    if entry.rollout:
        scope_width = max(len(stage.scope) for stage in entry.rollout.stages)
        for stage in entry.rollout.stages:
            details.append(Line("  ", _format_stage(stage, scope_width)))
    if entry.reason and not does_reason_fit:
        details.append(Line(f"Reason: {entry.reason}"))
    for line in details:
        if str(line):
            yield Line(" " * MARGIN, line, indent=MARGIN + 4)


def _change_lines(snapshot: FleetSnapshot, entry: TimelineEntry, *, is_aligned: bool) -> list[Line]:
    changes = format_changes(snapshot, entry)
    if is_aligned:
        return style_lines(changes, indent=0)
    return [_unwrap(style_lines([change], indent=0)) for change in changes]


def _unwrap(lines: Iterable[Line]) -> Line:
    """Join lines with spaces, without their indentation."""
    unindented = []
    for line in lines:
        first, *rest = line.spans
        is_indent = not first.text.strip()
        unindented.append(Line(*rest) if is_indent else line)
    return _join(unindented, " ")


def _join(lines: Iterable[Line], separator: str) -> Line:
    parts: list[str | Line] = []
    for line in lines:
        if parts:
            parts.append(separator)
        parts.append(line)
    return Line(*parts)


def _label(entry: TimelineEntry) -> Line:
    """Return what kind of action an entry is. Empty for an ordinary push."""
    if entry.rollout:
        return _format_state(entry.rollout)
    label = format_label(entry)
    return Line(Span(label, "warning")) if entry.rollback else Line(label)


def _format_state(rollout: Rollout) -> Line:
    state = Span(f"Rollout {rollout.state}", _STATE_STYLES[rollout.state])
    return Line(state, f": {rollout.outcome}" if rollout.outcome else "")


def _format_stage(stage: Stage, scope_width: int = 0) -> Line:
    """Return a stage with the revision that `rollback` needs to cancel it. *scope_width* aligns several stages."""
    state = Span(stage.state, _STATE_STYLES.get(stage.state, "dim"))
    if not scope_width:
        return Line(f"{stage.scope} ", f"revision {stage.epoch} " if stage.epoch else "", state)
    start = f"{' ' * (9 - len(stage.state))}{to_local_time(stage.started_at):%H:%M}  revision {stage.epoch}"
    return Line(f"{stage.scope:{scope_width}}  ", state, Span(start if stage.epoch else "", "dim"))


def _format_day(day: date) -> str:
    today = date.today()
    return {today: "Today", today - timedelta(days=1): "Yesterday"}.get(day) or f"{day:%A}, {day}"
