"""The response types of the HTTP API, and the functions that build them from a snapshot. Secrets are masked."""

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from operator import attrgetter
from typing import Any

from msgspec import UNSET, Struct, UnsetType, field
from msgspec.structs import replace

from tars_settings.errors import LossError, ObjectionError
from tars_settings.fleet.display import ImpactLine, describe_notes
from tars_settings.fleet.preview import KEEPING_KINDS
from tars_settings.fleet.push import PushResult, WorkerKey, describe_startup_reads, editable_settings, show_entry_names
from tars_settings.fleet.snapshot import (
    USAGE_FIELDS,
    FleetSnapshot,
    Note,
    Outliers,
    Setting,
    Worker,
    describe_problems,
    masked_settings,
)
from tars_settings.protocol.merge import Assignment, effective, look_up, whole_keys_of
from tars_settings.protocol.names import service_of
from tars_settings.protocol.query import InUse
from tars_settings.protocol.status import Refusal
from tars_settings.protocol.worker_name import WorkerName
from tars_settings.schema.defaults import merge_with_default
from tars_settings.schema.model import Schema, SettingInfo
from tars_settings.schema.parsing import write_text
from tars_settings.text import has_words

MAX_NAMES = 4
"""The maximum number of workers listed by name in one message. The rest are counted."""

MAX_PUSHES = 50
"""The default number of history entries in the web UI."""


class ServiceAnswer(Struct, frozen=True):
    """A service and the health of its workers."""

    name: str
    online: int
    """The number of connected workers."""
    offline: int
    """The number of disconnected workers."""
    problems: int
    """The number of unhealthy workers."""


class SettingAnswer(Struct, frozen=True):
    """A setting and its effective value."""

    info: SettingInfo
    value: Any
    """The value, masked if it is secret. A worker's validators may have changed it, so base your edits on `text`."""
    text: str | None
    """The value as an editable string. Lists and dicts appear as they were pushed, before validation. Empty for a
    secret, and None for null."""
    inherited: str | None
    """The value that would apply if this scope did not set one, as a string. Empty if the setting is secret."""
    assignment: Assignment | None
    """Who pushed the value, when and why. The value itself is omitted. Null for a default value."""
    services: tuple[str, ...] = ()
    """The services that define the setting."""
    source: str = ""
    """For one worker whose value is local or differs from the fleet's, the source of that value. Otherwise empty."""
    required: bool = False
    """Whether the setting has no default. If so, `value` is null until a value is pushed."""
    workers: int = 0
    """The number of online workers in the scope that define the setting."""
    set_locally: int = 0
    """How many of `workers` override `value` locally. For a dict, they may override only some entries."""
    local_sources: tuple[str, ...] = ()
    """Where the workers in `set_locally` get their values from, such as `environment`."""
    refused: int = 0
    """The number of online workers that reject the latest change to the setting."""
    unreported: int = 0
    """The number of online workers that do not report their local settings."""
    outliers: tuple[Outliers, ...] = ()
    """The workers whose value differs, or might differ, from the fleet's. Each is counted under one reason."""
    is_partial: bool = False
    """Whether `value` has only a dict's pushed entries. Workers add these to a default that they do not publish."""


class SettingsAnswer(Struct, frozen=True):
    """The settings of a scope."""

    scope: str
    epoch: int
    """The latest revision, for use as `seen_epoch` or `expect_epoch`."""
    settings: list[SettingAnswer]


class WorkerAnswer(Struct, frozen=True):
    """A worker and its latest status."""

    name: str
    state: str
    at: int
    release: str
    groups: tuple[str, ...]
    problems: list[str]
    """Empty if the worker is healthy."""
    refused: tuple[Refusal, ...]
    """Pushed values that the worker rejects."""
    hidden: tuple[str, ...]
    """The settings that the worker's environment overrides."""
    restart: tuple[str, ...]
    """The settings whose new value needs a restart to take full effect."""


class WorkersAnswer(Struct, frozen=True):
    """The workers that match a search, up to `limit`, with unhealthy workers first."""

    total: int
    """The total number of matching workers."""
    workers: list[WorkerAnswer]


class NoteGroup(Struct, frozen=True):
    """A problem or informational message that applies to one or more workers of a service."""

    service: str
    text: str
    """The message to display after the workers' names."""
    kind: str
    is_problem: bool
    key: str
    """The key of the affected setting, if any."""
    scope: str
    """The scope of the rejected push, if any."""
    count: int
    """The number of affected workers."""
    workers: list[str]
    """Their names, truncated if there are many."""


class ImpactAnswer(Struct, frozen=True):
    """A sentence about workers that a push affects in the same way. The format is not stable across versions."""

    subject: str
    """A worker, some groups, or a number of workers."""
    text: str
    """The rest of the sentence, including any leading space."""
    is_problem: bool
    keeps_value: bool
    """Whether these workers keep another value instead of the pushed one."""
    count: int
    """The number of affected workers."""
    workers: tuple[str, ...]
    """Their names, truncated if there are many."""


class PushAnswer(PushResult, frozen=True):
    """The result of a push, including the workers' acknowledgements."""

    replaced: tuple[str, ...] = ()  # type: ignore[assignment]
    """The keys of this push that a newer push has overwritten. Their values are omitted, because they may be secret."""
    ended: tuple[str, ...] = ()  # type: ignore[assignment]
    """The keys whose temporary overrides this push cancelled."""
    overwritten: tuple[str, ...] = ()  # type: ignore[assignment]
    """If another push raced with this one despite `expect_epoch` or `seen_epoch`, its keys that this one overwrote."""
    interrupted: tuple[WorkerKey, ...] | UnsetType = field(default=UNSET, name="_interrupted")  # type: ignore[assignment]
    """Always unset, so that responses omit this inherited internal field. `answers` names the interrupted workers."""
    is_ok: bool = False
    summary: str = ""
    answers: tuple[NoteGroup, ...] = ()
    """The reasons why workers did not apply every value."""
    warnings: tuple[str, ...] = ()
    impact: tuple[ImpactAnswer, ...] = ()
    """The content of `answers` as the sentences that the web UI shows, by group."""


def list_workers(snapshot: FleetSnapshot, scope: str) -> list[WorkerAnswer]:
    """Return the workers of a scope, unhealthy workers first."""
    return describe_workers((worker, snapshot.notes(worker)) for worker in snapshot.workers(scope))


def describe_workers(workers: Iterable[tuple[Worker, Iterable[Note]]]) -> list[WorkerAnswer]:
    """Build a response for each pair of a worker and its notes, unhealthy workers first."""
    answers = []
    for worker, notes in workers:
        status = worker.status
        answer = WorkerAnswer(
            name=worker.name,
            state=status.state,
            at=status.at,
            release=status.release,
            groups=status.groups,
            problems=describe_problems(notes),
            refused=status.refused,
            hidden=status.hidden,
            restart=status.restart,
        )
        answers.append(answer)
    return sorted(answers, key=lambda worker: not worker.problems)


def search_workers(workers: Iterable[WorkerAnswer], text: str, limit: int) -> WorkersAnswer:
    """Return up to *limit* workers whose name, groups, state, version or problems contain every search term."""
    found = []
    for worker in workers:
        if has_words((worker.name, *worker.groups, worker.state, worker.release, *worker.problems), text):
            found.append(worker)
    # Put an exact match first. Otherwise `pi-2` could be cut off by *limit*, behind `pi-20` to `pi-2999`.
    if text:
        found.sort(key=lambda worker: WorkerName.parse(worker.name).scope_name != text.strip())
    return WorkersAnswer(total=len(found), workers=found[:limit])


def group_notes(notes: Iterable[Note]) -> list[NoteGroup]:
    """Group notes by service and message, largest group first."""
    groups = defaultdict[tuple[str, str], list[Note]](list)
    for note in notes:
        groups[service_of(note.worker), str(note)].append(note)
    result = []
    for (service, text), equal in groups.items():
        first = min(equal, key=attrgetter("scope"))
        names = sorted({note.worker for note in equal})
        group = NoteGroup(
            service=service,
            text=text,
            kind=first.kind,
            is_problem=first.is_problem,
            key=first.key,
            scope=first.scope,
            count=len(names),
            workers=names if len(names) <= MAX_NAMES else names[: MAX_NAMES - 1],
        )
        result.append(group)
    return sorted(result, key=lambda group: -group.count)


def list_settings(snapshot: FleetSnapshot, scope: str, in_use: Mapping[str, InUse]) -> list[SettingAnswer]:
    """Return all settings of a scope, each with the `value` that is in use, and the `text` to edit.

    *in_use* is the result of `ask_worker`.
    """
    editable = _describe_settings(snapshot, scope, editable_settings(snapshot, scope, in_use=in_use))
    if not in_use:
        return editable
    held = _describe_settings(snapshot, scope, masked_settings(snapshot, scope, in_use=in_use))
    answers = []
    for setting, to_edit in zip(held, editable, strict=True):
        answers.append(setting if setting.info.secret else replace(setting, text=to_edit.text))
    return answers


def list_editable_settings(snapshot: FleetSnapshot, scope: str, in_use: Mapping[str, InUse]) -> list[SettingAnswer]:
    """Return all settings of a scope as the web UI's editors show them."""
    settings = editable_settings(snapshot, scope, in_use=in_use)
    return _describe_settings(snapshot, scope, show_entry_names(snapshot, scope, settings))


def _describe_settings(snapshot: FleetSnapshot, scope: str, settings: Sequence[Setting]) -> list[SettingAnswer]:
    schema = snapshot.classes_of(scope).masked_schema
    values = _find_inherited(snapshot, scope, settings)
    inherited = {s.info.key: s.info.default for s in settings} | snapshot.mask(scope, values)
    return [_describe_setting(setting, inherited[setting.info.key], schema) for setting in settings]


def describe_result(snapshot: FleetSnapshot, result: PushResult) -> PushAnswer:
    """Build the response to a push. The values that overwrote the pushed ones are omitted."""
    notes = result.notes
    keys = {it.key for it in snapshot.assignments(result.scope) if it.epoch == result.epoch}
    keys.update(it.key for it in result.replaced)
    lines = describe_notes(snapshot, result.scope, notes, changed=keys) + describe_startup_reads(result.startup_reads)
    return PushAnswer(
        **result.to_dict(),
        summary=result.summary,
        warnings=result.warnings,
        answers=tuple(group_notes(notes)),
        impact=tuple(map(describe_impact, lines)),
    )


def describe_impact(line: ImpactLine) -> ImpactAnswer:
    """Return a line of a preview or result, split so that the page can make a link of its subject."""
    return ImpactAnswer(
        subject=line.subject,
        text=line.after_subject,
        is_problem=line.is_problem,
        keeps_value=line.kind in KEEPING_KINDS,
        count=len(line.workers),
        workers=line.workers[:MAX_NAMES],
    )


def describe_error(error: Exception) -> dict[str, Any]:
    """Return an error response with the same message as the CLI, and what overrides the error.

    That is `force` if the response has `can_force`, and `strict=false` if it has `is_loss`.
    """
    if isinstance(error, ObjectionError):
        return {"error": str(error), "can_force": True}
    if isinstance(error, LossError):
        # `message` omits the advice to turn `strict` off, for which the page has a button.
        return {"error": str(error), "is_loss": True, "message": f"{error.message} {error.remedy}".rstrip()}
    return {"error": str(error)}


def _find_inherited(snapshot: FleetSnapshot, scope: str, settings: Iterable[Setting]) -> dict[str, Any]:
    """Return the unmasked values that wider scopes give to the settings, by key."""
    pushed = snapshot.inherited(scope)
    assignments = snapshot.pushes.assignments(snapshot.scopes_above(scope)[:-1])
    whole_keys = whole_keys_of(effective(snapshot.with_current_names(assignments, scope)))
    schemas = snapshot.scope_schema(scope).schemas
    values = {}
    for setting in settings:
        key, default = setting.info.key, setting.info.default
        value = look_up(pushed, key)
        if value is not UNSET:
            values[key] = merge_with_default(schemas, key, default=default, pushed=value, whole_keys=whole_keys)
    return values


def _describe_setting(setting: Setting, inherited: Any, schema: Schema) -> SettingAnswer:
    info, assignment = setting.info, setting.assignment
    is_hidden = info.secret and not (assignment and setting.value is None)

    def write(value: Any) -> str | None:
        return write_text(schema, info.key, value)

    def texts(values: Iterable[Any]) -> tuple[str | None, ...]:
        return tuple(map(write, values))

    return SettingAnswer(
        info=replace(info, default=None, choices=texts(info.choices), examples=texts(info.examples)),
        value=setting.value,
        text="" if is_hidden else write(setting.value),
        inherited="" if info.secret else write(inherited),
        # Omit the value: an assignment to `audio` holds every setting below `audio`, including secrets.
        assignment=assignment and replace(assignment, value=None, order=0, places=()),
        services=setting.services,
        source=setting.source,
        **{name: getattr(setting, name) for name in USAGE_FIELDS},
    )
