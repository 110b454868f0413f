"""What people and programs see of a fleet: services, settings, workers and pushes. Secrets are masked."""

from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping
from operator import attrgetter
from typing import Any

from msgspec import UNSET, Struct
from msgspec.structs import asdict, replace

from tars_settings.errors import ObjectionError
from tars_settings.fleet.history.log import Changes, PastPush
from tars_settings.fleet.push.pending import PushResult
from tars_settings.fleet.snapshot.masking import mask_pushes, masked_history, masked_settings
from tars_settings.fleet.snapshot.settings import Setting
from tars_settings.fleet.snapshot.snapshot import FleetSnapshot
from tars_settings.fleet.snapshot.workers import Note, Worker, describe_problems
from tars_settings.protocol.merge import Assignment, look_up
from tars_settings.protocol.names import ALL, service_of
from tars_settings.protocol.query import InUse
from tars_settings.protocol.status import Refusal
from tars_settings.schema.model import Schema, SettingInfo
from tars_settings.schema.parsing import write_text
from tars_settings.text import has_words

MAX_NAMES = 4
"""A sentence names so many workers, and counts the others."""

REPORTED = ("state", "at", "release", "groups", "refused", "hidden", "restart")
"""What `WorkerAnswer` has as the worker reports it."""

MAX_PUSHES = 50
"""In the history of the page."""


class ServiceAnswer(Struct, frozen=True):
    """A service and the health of its workers."""

    name: str
    online: int
    """The number of workers that are connected."""
    offline: int
    """The number of the other workers."""
    problems: int
    """The number of workers that have a problem."""


class SettingAnswer(Struct, frozen=True):
    """A setting with its value."""

    info: SettingInfo
    value: Any
    """Asterisks if it is secret."""
    text: str | None
    """The value as people type it. Empty if it is secret, and None for no value."""
    inherited: str | None
    """The text of the value that applies if this scope sets none. Empty if it is secret."""
    assignment: Assignment | None
    """The push that set the value, without the value. None if it is the default."""
    services: tuple[str, ...] = ()
    """The services that have the setting."""
    source: str = ""
    """Where a worker has the value from, if it does not use the fleet's."""


class SettingsAnswer(Struct, frozen=True):
    """The settings of a scope."""

    scope: str
    epoch: int
    """The number of the last push, for `seen_epoch` and `expect_epoch`."""
    settings: list[SettingAnswer]


class WorkerAnswer(Struct, frozen=True):
    """A worker and its last report."""

    name: str
    state: str
    at: int
    release: str
    groups: tuple[str, ...]
    problems: list[str]
    """Empty if the worker is fine."""
    refused: tuple[Refusal, ...]
    """Pushed values that the worker rejects."""
    hidden: tuple[str, ...]
    """Settings for which the environment of the worker has a value."""
    restart: tuple[str, ...]
    """Settings whose new value the worker uses after a restart."""


class WorkersAnswer(Struct, frozen=True):
    """Some of the workers that match a search: those with problems come first."""

    total: int
    """The number of all workers that match."""
    workers: list[WorkerAnswer]


class NoteGroup(Struct, frozen=True):
    """What is true of some workers of a service, such as a problem that they have."""

    service: str
    text: str
    """The sentence that follows their names."""
    kind: str
    is_problem: bool
    key: str
    """The setting that it is about. Can be empty."""
    scope: str
    """The scope of a refused push. Otherwise empty."""
    count: int
    """The number of the workers."""
    workers: list[str]
    """The first ones of many."""


class PushAnswer(PushResult, frozen=True):
    """What became of a push, and the answers of the workers."""

    replaced: tuple[str, ...] = ()  # type: ignore[assignment]
    """The keys that have newer values. These can be secrets."""
    ended: tuple[str, ...] = ()  # type: ignore[assignment]
    """The keys whose temporary values this push has ended."""
    is_ok: bool = False
    summary: str = ""
    answers: tuple[NoteGroup, ...] = ()
    """Why workers do not use all values, as sentences."""
    warnings: tuple[str, ...] = ()


def list_services(snapshot: FleetSnapshot, workers: Iterable[WorkerAnswer]) -> list[ServiceAnswer]:
    """Return all services. *workers* are those of the fleet."""
    online, offline, problems = Counter[str](), Counter[str](), Counter[str]()
    for worker in workers:
        service = service_of(worker.name)
        (offline if worker.state == "offline" else online)[service] += 1
        problems[service] += bool(worker.problems)
    return [ServiceAnswer(name, online[name], offline[name], problems[name]) for name in snapshot.services()]


def list_workers(snapshot: FleetSnapshot, scope: str) -> list[WorkerAnswer]:
    """Return the workers of a scope. Those with problems come first."""
    return describe_workers((worker, snapshot.notes(worker)) for worker in snapshot.workers(scope))


def describe_workers(workers: Iterable[tuple[Worker, Iterable[Note]]]) -> list[WorkerAnswer]:
    """Return workers with the problems in their notes. Those with problems come first."""
    answers = [
        WorkerAnswer(
            worker.name, problems=describe_problems(notes), **{it: getattr(worker.status, it) for it in REPORTED}
        )
        for worker, notes in workers
    ]
    return sorted(answers, key=lambda worker: not worker.problems)


def search_workers(workers: Iterable[WorkerAnswer], text: str, limit: int) -> WorkersAnswer:
    """Return the first workers that contain all words of a text in their name, groups, state or problems."""
    found = [w for w in workers if has_words((w.name, *w.groups, w.state, w.release, *w.problems), text)]
    return WorkersAnswer(len(found), found[:limit])


def group_notes(notes: Iterable[Note]) -> list[NoteGroup]:
    """Return each different note about workers of a service once. The most frequent comes first."""
    groups = defaultdict[tuple[str, str], list[Note]](list)
    for note in notes:
        groups[service_of(note.worker), str(note)].append(note)
    result = []
    for (service, text), equal in groups.items():
        first, names = min(equal, key=attrgetter("scope")), sorted({note.worker for note in equal})
        shown = names[: MAX_NAMES if len(names) <= MAX_NAMES else MAX_NAMES - 1]
        result.append(NoteGroup(service, text, first.kind, first.is_problem, first.key, first.scope, len(names), shown))
    return sorted(result, key=lambda group: -group.count)


def list_settings(snapshot: FleetSnapshot, scope: str, in_use: Mapping[str, InUse]) -> list[SettingAnswer]:
    """Return all settings of a scope. *in_use* is the result of `ask_worker`."""
    schema, weaker = snapshot.schema(service_of(scope)), snapshot.inherited(scope)
    settings = masked_settings(snapshot, scope, in_use=in_use)
    values = {s.info.key: value for s in settings if (value := look_up(weaker, s.info.key)) is not UNSET}
    inherited = {s.info.key: s.info.default for s in settings} | snapshot.mask(scope, values)
    return [_describe_setting(setting, inherited[setting.info.key], schema) for setting in settings]


def list_pushes(
    snapshot: FleetSnapshot, scope: str, words: str, before: int, limit: int
) -> tuple[list[dict[str, Any]], int]:
    """Return the last pushes to a scope, the newest first, and how many older ones there are.

    For `_all` or with words, they are those of the fleet. *before* is a time in seconds since 1970.
    """
    scopes = snapshot.scopes() if words or scope == ALL else [scope]
    read = masked_history if words else FleetSnapshot.history  # A search must not find secrets.
    pushes = [push for other in scopes for push in read(snapshot, other) if push.contains(words)]
    pushes = [push for push in pushes if push.at < before] if before else pushes
    newest = sorted(pushes, key=lambda push: -push.at)[:limit]
    number_older = len(pushes) - len(newest)
    pushes = [masked for push in newest for masked in mask_pushes(snapshot, push.scope, [push])]
    in_force = {(a.scope, a.epoch) for other in {push.scope for push in pushes} for a in snapshot.assignments(other)}
    shown = [describe_push(snapshot, p.scope, p) | {"is_in_force": (p.scope, p.epoch) in in_force} for p in pushes]
    return shown, number_older


def describe_push(snapshot: FleetSnapshot, scope: str, push: PastPush | Changes) -> dict[str, Any]:
    """Return a push whose values are texts as people type them."""
    schema, fields = snapshot.schema(service_of(scope)), asdict(push)
    for name in {"values", "former"} & fields.keys():
        fields[name] = {key: write_text(schema, key, value) for key, value in fields[name].items()}
    return fields


def describe_result(result: PushResult) -> PushAnswer:
    """Return the result of a push without the values that replaced the pushed ones."""
    answers = tuple(group_notes(result.notes))
    return PushAnswer(**result.to_dict(), summary=result.summary, warnings=result.warnings, answers=answers)


def describe_error(error: Exception) -> dict[str, Any]:
    """Return the sentence that the command line would print, and whether `force` pushes the values in any case."""
    return {"error": str(error)} | ({"can_force": True} if isinstance(error, ObjectionError) else {})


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
        # The assignment of `audio` contains all settings below `audio`, secrets too.
        assignment=assignment and replace(assignment, value=None, order=0),
        services=setting.services,
        source=setting.source,
    )
