"""Formatting of pushes, workers and settings that several commands share."""

import re
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Any

from tars_settings.cli.terminal.output import Table, format_time, is_terminal
from tars_settings.cli.terminal.style import Line, Span, Style
from tars_settings.cli.terminal.table import Column
from tars_settings.durations import format_duration
from tars_settings.fleet.admin import Replacement
from tars_settings.fleet.display import ImpactLine, WorkerNames, format_key, format_reason, format_user
from tars_settings.fleet.history import PastPush, for_all_at
from tars_settings.fleet.push import WorkerKey
from tars_settings.fleet.snapshot import FleetSnapshot, Note, Worker, format_value, format_worker
from tars_settings.mask import mask_value
from tars_settings.protocol.merge import Assignment
from tars_settings.protocol.reasons import is_canary
from tars_settings.protocol.temporary import ends_at
from tars_settings.schema.model import SettingInfo
from tars_settings.text import author, list_names, to_text

MAX_IDENTICAL_NOTES = 3
"""If more workers than this have the same note, they are counted instead of listed."""
MAX_REPEATED_LENGTH = 40
"""If workers share a note that is longer than this, a terminal shows it once, and "the same" for the others."""
SAME_NOTE = Span("the same", "dim")
KEY_COLUMN = Column("KEY", "keep")
VALUE_COLUMN = Column("VALUE", "truncate")
WORKER_COLUMN = Column("WORKER", "keep", hides_repeats=True)


def notes_table(title: str, notes: Iterable[Note], worker_names: WorkerNames | None = None) -> Table:
    """Return a table of notes by worker. *title* is the heading of the note column."""
    rows = dict.fromkeys((note.worker, Span(str(note), note_style(is_problem=note.is_problem))) for note in notes)
    return Table((WORKER_COLUMN, title), group_notes(rows, worker_names))


def impact_lines(impacts: Iterable[ImpactLine]) -> list[Line]:
    """Return the reasons why workers do not use the values of a push, one to a line."""
    lines = []
    for impact in impacts:
        style = note_style(is_problem=impact.is_problem)
        detail = Span(f" ({impact.detail})" if impact.detail else "", "dim")
        message = Span(f": {impact.message}" if impact.message else "", style)
        lines.append(Line("  ", Span(f"! {impact.subject} {impact.predicate}", style), detail, message))
    return lines


def note_style(*, is_problem: bool) -> Style:
    """Return the style of a problem, or of a remark such as an override."""
    return "bad" if is_problem else "warning"


def group_notes(
    notes: Iterable[tuple[str, *tuple[Span, ...]]], worker_names: WorkerNames | None = None
) -> list[tuple[str | Span, ...]]:
    """Return `(worker, *note)` rows. Workers with the same note are summarised if they are many, or a whole group."""
    workers: defaultdict[tuple[Span, ...], list[str]] = defaultdict(list)
    for worker, *note in notes:
        workers[tuple(note)].append(worker)
    rows: list[tuple[str | Span, ...]] = []
    for shared, names in workers.items():
        first, *others = names
        if worker_names and others and (members := worker_names.describe_members(names)):
            rows.append((members, *shared))
            continue
        rows.append((format_worker(first), *shared))
        if len(names) > MAX_IDENTICAL_NOTES:
            rows.append((Span(f"and {len(others)} more", "dim"), *("" for _ in shared[1:]), SAME_NOTE))
        elif is_terminal() and len(shared[-1].text) > MAX_REPEATED_LENGTH:
            rows += [(format_worker(name), *shared[:-1], SAME_NOTE) for name in others]
        else:
            rows += [(format_worker(name), *shared) for name in others]
    return rows


def name_workers(worker_names: WorkerNames, names: Collection[str], limit: int) -> str:
    """Return up to *limit* workers by name, and more by group, such as `23 workers in lyon`."""
    if len(names) <= limit:
        return ", ".join(map(format_worker, sorted(names)))
    subject = worker_names.describe(names)
    if subject.is_by_group:
        return f"{subject.detail} in {subject.text}"
    return str(subject)


def describe_push(push: Assignment | PastPush) -> dict[str, Any]:
    """Return a push's metadata for `--json`."""
    return {name: getattr(push, name) for name in ("scope", "epoch", "writer", "by", "at", "reason", "for_s")}


def format_origin(snapshot: FleetSnapshot, push: Assignment | None) -> str:
    """Format the author and time of a value, or "default" if it was never pushed."""
    if push is None:
        return "default"
    temporary = f", for {format_duration(push.for_s)}" if push.for_s else ""
    return f"{format_user(snapshot, push)}, {format_time(push.at)}{temporary}"


def format_cell(snapshot: FleetSnapshot, scope: str, key: str, value: object) -> str:
    """Format an already masked value as `format_value` does, but so that an empty string is visible."""
    return format_value(snapshot, scope, key, value) or '""'


def format_description(info: SettingInfo) -> str:
    """Join a setting's description, help, examples and need for a restart into one string."""
    examples = f"Examples: {', '.join(map(to_text, info.examples))}" if info.examples else ""
    restart = "Needs a restart" if info.restart else ""
    return ". ".join(text.rstrip(".") for text in (info.description, info.help, examples, restart) if text)


def format_type(info: SettingInfo) -> str:
    """Format a setting's type with its constraints or choices, such as `integer or one of auto`."""
    if info.choices:
        other_types = [name for name in format_type_name(info).split(" or ") if name != "choice"]
        return " or ".join((*other_types, format_constraints(info)))
    return " ".join(filter(None, (format_type_name(info), format_constraints(info))))


def format_type_name(info: SettingInfo) -> str:
    """Format a setting's type without its constraints."""
    name = re.sub(r"\btext\b", "string", info.type)
    return re.sub(r"\blist of (string|integer|number|boolean|choice|duration)\b", r"list of \1s", name)


def format_constraints(info: SettingInfo) -> str:
    """Format a setting's choices, or its limits and unit. Empty if it has none."""
    if info.choices:
        return f"one of {', '.join(map(to_text, info.choices))}"
    lower = "above" if info.excludes_minimum else "from"
    upper = "below" if info.excludes_maximum else "to"
    constraints = {lower: info.minimum, upper: info.maximum, "matching": info.pattern or None}
    texts = [f"{label} {to_text(limit)}" for label, limit in constraints.items() if limit is not None]
    return " ".join(filter(None, (*texts, info.unit)))


def describe_temporary_values(snapshot: FleetSnapshot, service: str) -> list[dict[str, Any]]:
    """Return the temporary overrides of a service and of its groups and workers, for `--json`."""
    overrides = []
    for scope in snapshot.scopes(service):
        for assignment in snapshot.assignments(scope):
            if not assignment.for_s:
                continue
            override = {
                "key": assignment.key,
                "value": snapshot.mask(scope, {assignment.key: assignment.value})[assignment.key],
                "seconds_left": max(0, ends_at(assignment) - int(snapshot.pushes.now())),
                "for_all_at": _promoted_at(snapshot, assignment),
                **describe_push(assignment),
                "by": author(assignment),
            }
            overrides.append(override)
    return overrides


def describe_loss(snapshot: FleetSnapshot, lost: Assignment, replacement: Replacement) -> dict[str, Any]:
    """Return a value that no longer applies and its replacement for `--json`, with secrets masked."""

    def mask(value: Any, source: Assignment) -> Any:
        # An operator can mark a single pushed value as secret. `snapshot.mask` sees that mark only on values in effect,
        # which these two may not be, so check it here.
        is_secret = lost.is_secret or source.is_secret
        return mask_value(snapshot.mask(lost.scope, {lost.key: value})[lost.key], is_secret)

    value, source = replacement
    return {
        "key": lost.key,
        "value": None if lost.is_unset else mask(lost.value, lost),
        "is_unset": lost.is_unset,
        "replacement": source and {"value": mask(value, source), **describe_push(source)},
        "is_required": loses_required_value(snapshot, lost, replacement),
    }


def loses_required_value(snapshot: FleetSnapshot, lost: Assignment, replacement: Replacement) -> bool:
    """Return whether neither a push nor a default takes the place of a value."""
    return replacement.source is None and snapshot.scope_schema(lost.scope).is_required(lost.key)


def format_loss(snapshot: FleetSnapshot, lost: Assignment, replacement: Replacement) -> tuple[str, str]:
    """Format a value that no longer applies, and its replacement with its origin. Secrets are masked."""
    masked = describe_loss(snapshot, lost, replacement)
    if lost.is_unset:
        old = "(cancelled)" if lost.for_s else "(unset)"
    else:
        old = to_text(masked["value"]) or '""'
        if lost.for_s:
            old += " (temporary)"

    source = replacement.source
    if source is None:
        return old, "nothing (required)" if masked["is_required"] else "default"
    origin = f"by {format_user(snapshot, source)}" if source.scope == lost.scope else f"from {source.scope}"
    if is_canary(source):
        origin = f"canary, {origin}"
    elif source.for_s:
        origin = f"temporary, {origin}"
    new = to_text(masked["replacement"]["value"]) or '""'
    return old, f"{new} ({origin})"


def _promoted_at(snapshot: FleetSnapshot, value: Assignment) -> int:
    """Return the Unix time at which a canary value is due to be promoted to all workers.

    Return 0 if the value is no canary of a running rollout, or if that time has passed.
    """
    rollouts = snapshot.rollouts(value.scope) if for_all_at(value) > snapshot.pushes.now() else []
    is_running = any(it.state == "running" and (value.scope, value.epoch) in it.pushes for it in rollouts)
    return for_all_at(value) if is_running else 0


def format_temporary_values(snapshot: FleetSnapshot, values: Sequence[Mapping[str, Any]]) -> list[Table | str]:
    """Return a table of temporary overrides, and the commands that cancel them."""
    rows = []
    for v in values:
        scope, key = v["scope"], v["key"]
        push = next(it for it in snapshot.assignments(scope) if (it.key, it.epoch) == (key, v["epoch"]))
        text, left = format_cell(snapshot, scope, key, v["value"]), format_duration(v["seconds_left"])
        user, reason = format_user(snapshot, push), format_reason(v["reason"])
        rows.append((scope, format_key(snapshot, scope, key), text, left, user, reason))
    table = Table(("TEMPORARY OVERRIDE", "KEY", "VALUE", "EXPIRES IN", "BY", "REASON"), rows)
    commands = dict.fromkeys(f"tars-settings rollback {value['scope']} {value['epoch']}" for value in values)
    return [table, f"To cancel now, run: {'; '.join(commands)}"] if values else []


def format_callbacks(calls: Sequence[WorkerKey]) -> str:
    """Return the first callback with its worker, and the number of the others."""
    return list_names([f"{call.message} on {call.worker}" for call in calls], 1)


def describe_unchecked_workers(workers: Sequence[Worker]) -> str:
    """Return the warning about workers that may have died with the broker, and that a roll call could not query."""
    names = list_names(sorted(worker.name for worker in workers), 3)
    return (
        f"{names} may have stopped: no report since the broker started, and no query was possible. "
        "A query needs a writer key, a login that may send it, and a worker that accepts queries"
    )
