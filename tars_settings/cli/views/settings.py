"""How `list`, `get` and `explain` present a value that workers may not hold."""

import time
from collections.abc import Iterator, Sequence

from tars_settings.cli.terminal.output import format_duration
from tars_settings.cli.terminal.style import Line, Span, Style
from tars_settings.cli.views.common import format_origin
from tars_settings.fleet.display.values import format_value
from tars_settings.fleet.queries import format_source
from tars_settings.fleet.snapshot.settings import Setting
from tars_settings.fleet.snapshot.snapshot import FleetSnapshot
from tars_settings.mask import MASK
from tars_settings.protocol.merge import Assignment
from tars_settings.protocol.names import ALL, KeySet, overlap, service_of
from tars_settings.protocol.status import is_frozen
from tars_settings.text import author, list_names, plural

MAX_NAMES = 5
MAX_OVERRIDES, MAX_OVERRIDE_LENGTH = 2, 12
"""More or longer overrides of a setting are listed by scope, without their values."""


def format_setting(snapshot: FleetSnapshot, scope: str, setting: Setting) -> str:
    """Format a setting's value, or else say why its default is not the value of any worker."""
    if not (setting.source or setting.assignment):
        if _is_local_everywhere(setting):
            return f"set on {plural(setting.set_locally, 'worker')}"
        if setting.required:
            return "required"
        if setting.info.differs:
            return "different"
        if _is_default_unknown(snapshot, scope, setting):
            return MASK if setting.info.secret else "computed"
    return format_value(snapshot, scope, setting.info.key, setting.value)


def style_setting(snapshot: FleetSnapshot, scope: str, setting: Setting) -> Span:
    """Return the text of `format_setting`. A pushed value stands out, unless workers reject it."""
    style: Style = "strong" if setting.assignment else "plain"
    if setting.source:
        style = "warning"
    elif setting.assignment and setting.refused:
        style = "bad"
    return Span(format_setting(snapshot, scope, setting), style)


def format_set_by(scope: str, setting: Setting, overrides: Sequence[Span] = (), *, is_compact: bool = False) -> Line:
    """Format the source of a setting's value, followed by the workers and scopes that do not use that value.

    The compact form says nothing about a default, and gives the age of a push instead of its time.
    """
    if setting.source:
        return Line(Span(format_source(setting.source), "warning"))
    push = setting.assignment
    origin = "" if setting.required and not push else format_origin(push)
    if is_compact:
        origin = _format_recent_origin(scope, push) if push else ""
    verb = "overridden" if push and not isinstance(setting.value, dict) else "set"
    local = f"{verb} on {_share(setting.set_locally, setting)}" if setting.set_locally else ""
    if not push and _is_local_everywhere(setting):
        origin, local = "", ", ".join(setting.local_sources) or "local configuration"
    rejected = f"rejected by {_share(setting.refused, setting)}" if setting.refused else ""
    spans = [s for s in (Span(origin, "dim"), Span(local, "warning"), *overrides, Span(rejected, "bad")) if s.text]
    return Line(*(Line(Span("; " if index else "", "dim"), span) for index, span in enumerate(spans)))


def _format_recent_origin(scope: str, push: Assignment) -> str:
    age_s = time.time() - push.at
    unit_s = next((unit_s for unit_s in (86400, 3600, 60) if age_s >= unit_s), 0)
    age = f"{format_duration(age_s // unit_s * unit_s)} ago" if unit_s else "just now"
    temporary = f"for {format_duration(push.for_s)}" if push.for_s else ""
    return ", ".join(filter(None, (author(push), age, temporary, "" if push.scope == scope else push.scope)))


def format_overrides(
    snapshot: FleetSnapshot, scope: str, setting: Setting, overrides: Sequence[Assignment], *, reveal: bool
) -> list[Span]:
    """Format the values that groups and workers have for a setting. *overrides* are from `snapshot.overrides`."""
    key = setting.info.key
    # A temporary value follows the permanent one that it replaces.
    pushes = list({(push.scope, push.key): push for push in overrides if overlap(push.key, key)}.values())
    names = {push.scope: push.scope.removeprefix(f"{service_of(scope)}@") for push in pushes}
    spans = []
    for push in pushes[:MAX_OVERRIDES]:
        value = push.value if reveal else snapshot.mask(push.scope, {push.key: push.value})[push.key]
        text = MASK if setting.info.secret and not reveal else format_value(snapshot, push.scope, key, value)
        if push.key == key and 0 < len(text) <= MAX_OVERRIDE_LENGTH:
            refusals = (refusal for worker in snapshot.workers(push.scope) for refusal in worker.status.refused)
            is_rejected = any(refusal.covers(push.scope, push.epoch, key) for refusal in refusals)
            text = f"{names[push.scope]}: {text}"
            spans.append(Span(f"{text} (rejected)", "bad") if is_rejected else Span(text, "warning"))
    if len(spans) < len(pushes):
        return [Span(f"other values pushed to {list_names(list(names.values()), MAX_OVERRIDES)}", "warning")]
    return spans


def rejection_warnings(scope: str, settings: Sequence[Setting]) -> Iterator[str]:
    """Yield a warning for each setting whose latest change is rejected by workers."""
    for setting in settings:
        if setting.refused:
            key = setting.info.key
            yield (
                f"The latest change to {key} is rejected by {_share(setting.refused, setting)}. "
                f"For the reason, run: tars-settings status{'' if scope == ALL else f' {scope}'}"
            )


def unreported_warnings(settings: Sequence[Setting]) -> Iterator[str]:
    """Yield a warning if a default is shown although some workers do not report whether they use it."""
    if count := max((s.unreported for s in settings if not (s.assignment or s.source)), default=0):
        yield f"Local values are unknown for {plural(count, 'worker')} (an older version, or too many to report)."


def disconnected_warnings(snapshot: FleetSnapshot, scope: str, settings: Sequence[Setting]) -> Iterator[str]:
    """Yield a warning if frozen workers, or the worker that *scope* names, may not hold the printed values."""
    workers = snapshot.workers(scope)
    if frozen := [worker.name for worker in workers if is_frozen(worker.status)]:
        yield f"Frozen by TARS_SETTINGS_FOLLOW, and may hold other values: {list_names(frozen, MAX_NAMES)}."
    elif any(s.assignment for s in settings) and _is_worker(snapshot, scope) and not any(w.is_online for w in workers):
        yield f"{scope} is offline, and may hold other values than those pushed to it."
    elif any(w.name == scope and w.is_online and not snapshot.is_up_to_date(w) for w in workers):
        yield f"{scope} has not acknowledged the latest push, and may hold other values."


def value_warnings(snapshot: FleetSnapshot, scope: str, settings: Sequence[Setting]) -> Iterator[str]:
    """Yield the reasons why workers may not hold the values that are printed for these settings."""
    for setting in (setting for setting in settings if not setting.source):
        key = setting.info.key
        if setting.set_locally:
            sources = f" ({', '.join(setting.local_sources)})" if setting.local_sources else ""
            shown = "the pushed value" if setting.assignment else "no value" if setting.required else "the default"
            yield (
                f"{key} is set locally on {_share(setting.set_locally, setting)}{sources}, and the fleet has {shown}."
                + ("" if _is_worker(snapshot, scope) else f" To query a worker, use {service_of(scope)}@WORKER.")
            )
        elif not setting.assignment and setting.required:
            yield f"{key} is required, and no value is pushed to {scope}."
        elif not setting.assignment and _is_default_unknown(snapshot, scope, setting):
            reason = "it is secret" if setting.info.secret else "each worker computes it"
            yield f"The default of {key} is not published, because {reason}."
    yield from rejection_warnings(scope, settings)


def override_warnings(snapshot: FleetSnapshot, scope: str, settings: Sequence[Setting]) -> Iterator[str]:
    """Yield warnings that name the groups and workers whose own pushed values override these settings."""
    overrides = snapshot.overrides(scope)
    for subject, is_pushed in (("default", False), ("pushed value", True)):
        keys = KeySet(s.info.key for s in settings if not s.source and bool(s.assignment) is is_pushed)
        if scopes := list(dict.fromkeys(value.scope for value in overrides if keys.overlaps(value.key))):
            yield f"The {subject} is overridden for {list_names(scopes, MAX_NAMES)}."


def default_warnings(settings: Sequence[Setting]) -> Iterator[str]:
    """Yield the reasons why it is not known whether any worker uses the defaults among these settings."""
    if any(not (s.assignment or s.source or s.workers or s.required) for s in settings):
        yield "This is the default. No worker is online to report whether it has a local value."
    yield from unreported_warnings(settings)


def _is_local_everywhere(setting: Setting) -> bool:
    return setting.set_locally >= max(setting.workers, 1)


def _is_default_unknown(snapshot: FleetSnapshot, scope: str, setting: Setting) -> bool:
    if setting.info.secret and setting.info.nullable:
        return False  # Workers omit every secret default, and this one is nearly always None.
    return snapshot.report(service_of(scope)).omits_default(setting.info.key)


def _is_worker(snapshot: FleetSnapshot, scope: str) -> bool:
    return any(worker.name == scope for worker in snapshot.workers(scope))


def _share(count: int, setting: Setting) -> str:
    return plural(count, "worker") if count >= setting.workers else f"{count:,} of {plural(setting.workers, 'worker')}"
