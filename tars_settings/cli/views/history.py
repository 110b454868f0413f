"""Renders timeline entries: as records under day headings for a terminal, and as one line each for pipes."""

from collections.abc import Iterable, Iterator
from datetime import date, timedelta
from functools import partial
from itertools import groupby

from tars_settings.cli.terminal.output import format_duration, format_time
from tars_settings.cli.terminal.style import Line, Span, Style
from tars_settings.cli.terminal.wrapping import escape, measure
from tars_settings.cli.views.diff import diff_lines
from tars_settings.fleet.display.timeline import Entry
from tars_settings.fleet.display.values import format_value
from tars_settings.fleet.history.rollouts import Rollout, Stage
from tars_settings.fleet.snapshot.snapshot import FleetSnapshot
from tars_settings.text import author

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


def format_records(snapshot: FleetSnapshot, entries: Iterable[Entry], width: int) -> Iterator[Line]:
    """Yield the lines of a record for each entry, under a heading for each day."""
    for number, (day, some) in enumerate(groupby(entries, lambda entry: format_time(entry.at).split()[0])):
        if number:
            yield Line()
        yield Line(Span(_format_day(date.fromisoformat(day)), "strong"))
        for entry in some:
            yield from _format_record(snapshot, entry, min(width, MAX_WIDTH))


def format_line(snapshot: FleetSnapshot, entry: Entry) -> Line:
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
        f" by {_format_author(entry)}: ",
        _join(_change_lines(snapshot, entry, is_aligned=False), "; "),
        f" {_format_ttl(entry)}" if entry.for_s else "",
        Line(" (", _join(notes, "; "), ")") if notes else "",
    )


def _format_record(snapshot: FleetSnapshot, entry: Entry, width: int) -> Iterator[Line]:
    time = Span(format_time(entry.at).split()[1], "dim")
    head = Line(time, "  ", Span(entry.scope, "active"), f"  {_format_author(entry)}")
    revision = Span(f"revision {entry.epoch}" if entry.epoch else "", "dim")
    room = width - len(revision.text) - 2
    has_reason_inline = measure(escape(with_reason := Line(head, f": {entry.reason}"))) <= room
    head = with_reason if entry.reason and has_reason_inline else head
    gap = " " * max(2, room + 2 - measure(escape(head))) if entry.epoch else ""
    yield Line(head, gap, revision, indent=MARGIN)
    details = [*_change_lines(snapshot, entry, is_aligned=True), _label(entry)]
    if entry.for_s:
        details.append(Line(Span(f"Temporary, {_format_ttl(entry)}", "warning")))
    if rollout := entry.rollout:
        scope_width = max(len(stage.scope) for stage in rollout.stages)
        details += [Line("  ", _format_stage(stage, scope_width)) for stage in rollout.stages]
    yield from (Line(" " * MARGIN, line, indent=MARGIN + 4) for line in details if str(line))
    if entry.reason and not has_reason_inline:
        yield Line(" " * MARGIN, f"Reason: {entry.reason}", indent=MARGIN + 4)


def _change_lines(snapshot: FleetSnapshot, entry: Entry, *, is_aligned: bool) -> list[Line]:
    """Return the diff, followed by the keys that it does not mention."""
    keys = (*entry.values, *entry.unset)
    if entry.is_cancellation:
        return [Line(Span("-", "bad"), f" {key}: temporary value cancelled") for key in keys]
    text = partial(format_value, snapshot, entry.scope)
    if is_aligned:
        lines = diff_lines(entry.differences, text, indent=0)
    else:
        lines = [_unwrap(diff_lines([difference], text, indent=0)) for difference in entry.differences]
    changed = {difference.key for difference in entry.differences}
    for key in (key for key in keys if key not in changed):
        if key in entry.values:
            lines.append(
                Line(f"= {key}: {text(key, entry.values[key])} ", Span("(same as the permanent value)", "dim"))
            )
        else:
            lines.append(Line(Span("-", "bad"), f" {key}: unset"))
    if entry.other_keys:
        lines.append(Line(Span(f"for other services: {', '.join(entry.other_keys)}", "dim")))
    return lines


def _unwrap(lines: Iterable[Line]) -> Line:
    """Join lines with spaces, without their indentation."""
    return _join((Line(*line.spans[0 if line.spans[0].text.strip() else 1 :]) for line in lines), " ")


def _join(lines: Iterable[Line], separator: str) -> Line:
    return Line(*[part for line in lines for part in (separator, line)][1:])


def _label(entry: Entry) -> Line:
    """Return what kind of action an entry is. Empty for an ordinary push."""
    if entry.rollout:
        return _format_state(entry.rollout)
    if rollback := entry.rollback:
        target = f"of revision {rollback.undo}" if rollback.to is None else f"to revision {rollback.to}"
        return Line(Span(f"Rollback {target}", "warning"))
    return Line("Canary stage" if entry.kind == "canary" else "")


def _format_state(rollout: Rollout) -> Line:
    state = Span(f"Rollout {rollout.state}", _STATE_STYLES[rollout.state])
    return Line(state, f": {rollout.outcome}" if rollout.outcome else "")


def _format_stage(stage: Stage, scope_width: int = 0) -> Line:
    """Return a stage with the revision that `rollback` needs to cancel it. *scope_width* aligns several stages."""
    state = Span(stage.state, _STATE_STYLES.get(stage.state, "dim"))
    if not scope_width:
        return Line(f"{stage.scope} ", f"revision {stage.epoch} " if stage.epoch else "", state)
    start = f"{' ' * (9 - len(stage.state))}{format_time(stage.started_at).split()[1]}  revision {stage.epoch}"
    return Line(f"{stage.scope:{scope_width}}  ", state, Span(start if stage.epoch else "", "dim"))


def _format_author(entry: Entry) -> str:
    signers = (f"re-signed by {name}" for name in entry.signers)
    return ", ".join([author(entry), *signers, *(["removed"] if entry.is_revoked else [])])


def _format_ttl(entry: Entry) -> str:
    return f"for {format_duration(entry.for_s)}"


def _format_day(day: date) -> str:
    today = date.today()
    return {today: "Today", today - timedelta(days=1): "Yesterday"}.get(day) or f"{day:%A}, {day}"
