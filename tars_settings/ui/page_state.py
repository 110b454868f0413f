"""The state that the web UI renders for one scope. Long lists of workers are truncated and counted."""

from typing import Any

from msgspec import Struct

from tars_settings.errors import ConfigurationError, ObjectionError, PushError
from tars_settings.fleet.credentials import without_credentials
from tars_settings.fleet.fleet import Fleet, ask_worker
from tars_settings.fleet.history.log import for_all_at
from tars_settings.fleet.snapshot.diff import parse_edits
from tars_settings.fleet.snapshot.masking import masked_settings
from tars_settings.fleet.snapshot.snapshot import FleetSnapshot
from tars_settings.mask import MASK, mask_value
from tars_settings.protocol.merge import Assignment
from tars_settings.protocol.names import ALL, service_of
from tars_settings.protocol.status import is_frozen
from tars_settings.schema.parsing import write_text
from tars_settings.ui.answers import (
    MAX_PUSHES,
    NoteGroup,
    PushAnswer,
    ServiceAnswer,
    SettingAnswer,
    WorkersAnswer,
    describe_result,
    describe_workers,
    group_notes,
    list_pushes,
    list_services,
    list_settings,
    search_workers,
)
from tars_settings.ui.chips import list_chips
from tars_settings.ui.rows import Row, describe_rows, find_syntax_error

MAX_WORKERS = 100
"""The maximum number of workers listed. The rest can be found by searching."""
MAX_PROBLEMS = 100


class Temporary(Struct, frozen=True):
    """A temporary override, or a temporary reset, of one key."""

    scope: str
    key: str
    text: str | None
    """The masked value as a string."""
    epoch: int
    writer: str
    by: str
    at: int
    for_s: int
    for_all_at: int
    """The Unix time at which a canary is promoted, or 0 for any other value."""


class Targets(Struct, frozen=True):
    """The scopes within a service that a push can go to."""

    groups: list[str]
    instances: list[str]
    """The first few workers, those with values of their own, and the selected one."""
    changed: list[str]
    """The groups and workers that have values of their own."""


class PageState(Struct, frozen=True):
    """Everything that the browser renders. `tests/ui/typecheck.py` checks the JavaScript against this type."""

    fleet: str
    broker: str
    by: str
    """The logged-in user."""
    can_reveal: bool
    scope: str
    epoch: int
    services: list[ServiceAnswer]
    targets: Targets
    workers: WorkersAnswer
    worker_problems: list[NoteGroup]
    lost_workers: list[str]
    settings: list[SettingAnswer]
    rows: dict[str, Row]
    history: list[dict[str, Any]]
    older_pushes: int
    push: PushAnswer | None
    temporary: list[Temporary]
    problems: list[str]
    disconnected_at: float


def describe_page(
    fleet: Fleet,
    scope: str,
    search: str = "",
    words: str = "",
    push: int = 0,
    before: int = 0,
    pushes: int = MAX_PUSHES,
    *,
    by: str = "",
    can_reveal: bool = False,
) -> PageState:
    """Return the web UI's state for a scope, by default the first service.

    *search* filters the workers and *words* the history, which lists up to *pushes* entries older than the Unix time
    *before*. *push* is the revision whose acknowledgements are shown.
    """
    scope = scope or next(iter(fleet.services()), ALL)
    # Taken first, so that an edit based on this state conflicts with any newer push.
    snapshot = fleet.snapshot(scope)
    settings = list_settings(snapshot, scope, ask_worker(fleet, scope))
    result = fleet.follow_push(scope, push) if push else None
    notes_by_worker = [(worker, snapshot.notes(worker)) for worker in snapshot.workers()]
    all_workers = describe_workers(notes_by_worker)
    names = {worker.name for worker in snapshot.workers(scope)}
    workers = [worker for worker in all_workers if worker.name in names]
    notes = [note for _, some in notes_by_worker for note in some]
    own_notes = [note for note in notes if note.key and note.worker in names]
    frozen = {worker.name for worker, _ in notes_by_worker if is_frozen(worker.status)}
    lost = {worker.name for worker in all_workers if worker.state == "offline" and worker.problems} - frozen
    history, older = list_pushes(snapshot, scope, words, before, pushes)
    overrides = snapshot.overrides(scope)
    resets = [value for value in snapshot.assignments(scope) if value.is_unset]
    return PageState(
        by=by,
        can_reveal=can_reveal,
        fleet=fleet.config.fleet_key.fleet_id if fleet.config.fleet_key else "",
        broker=without_credentials(fleet.config.broker or ""),
        scope=scope,
        epoch=snapshot.last_epoch(scope),
        services=list_services(snapshot, all_workers),
        targets=_list_targets(snapshot, scope),
        workers=search_workers(workers, search, MAX_WORKERS),
        worker_problems=group_notes(n for n in notes if n.is_problem and n.worker not in lost)[:MAX_PROBLEMS],
        lost_workers=sorted(lost),
        settings=settings,
        rows=describe_rows(
            snapshot.schema(service_of(scope)),
            settings,
            list_chips(fleet, snapshot, scope, settings, own_notes, overrides),
        ),
        history=history,
        older_pushes=older,
        push=describe_result(result) if result else None,
        temporary=[_describe_temporary(snapshot, value) for value in (*overrides, *resets) if value.for_s],
        problems=list(fleet.problems),
        disconnected_at=fleet.disconnected_at,
    )


def check_text(fleet: Fleet, scope: str, key: str, text: str | None) -> dict[str, str | bool | None]:
    """Return the normalised form of an input string, or its validation error. Workers do not validate it."""
    snapshot = fleet.snapshot(scope)
    values = snapshot.parse(scope, {key: text})
    in_use = ask_worker(fleet, scope, [key]) if MASK in (text or "") else {}  # A masked entry may be the worker's own.
    shown = {setting.info.key: setting.value for setting in masked_settings(snapshot, scope, key, in_use=in_use)}
    parts = snapshot.schema(scope).find(key)
    if values[key] not in (None, []) and (syntax_error := find_syntax_error(parts, shown.get(key), text or "")):
        return {"error": syntax_error, "can_force": False}
    changed, removed = parse_edits(snapshot, scope, {key: text}, shown)
    try:
        fleet.check_grants(scope, [*changed, *removed])
        fleet.check(scope, changed, removed, ask=False)
    except (ConfigurationError, PushError) as error:
        text = error.message.removeprefix(f"{key} ").removeprefix(f"{key}.")
        return {"error": text, "can_force": isinstance(error, ObjectionError)}
    return {"error": "", "meaning": write_text(snapshot.schema(scope), key, values[key])}


def _describe_temporary(snapshot: FleetSnapshot, assignment: Assignment) -> Temporary:
    """Describe a temporary override and, for a canary, the time at which it is promoted."""
    scope, key = assignment.scope, assignment.key
    shown = mask_value(snapshot.mask(scope, {key: assignment.value})[key], assignment.is_secret)
    text = write_text(snapshot.schema(service_of(scope)), key, shown)
    origin = assignment.epoch, assignment.writer, assignment.by, assignment.at
    return Temporary(scope, key, text, *origin, assignment.for_s, for_all_at(assignment))


def _list_targets(snapshot: FleetSnapshot, scope: str) -> Targets:
    service = service_of(scope)
    workers = snapshot.workers(service)
    groups = {group for worker in workers for group in worker.group_scopes}
    with_values = {other for other in snapshot.scopes(service) if "@" in other}
    instances = {scope, *with_values, *(worker.scopes[-1] for worker in workers[:MAX_WORKERS])}
    return Targets(
        groups=sorted(groups),
        instances=sorted(instances - groups - {service}),
        changed=sorted(filter(snapshot.has_values, with_values)),
    )
