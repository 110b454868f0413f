"""The state that the web UI renders for one scope. Long lists of workers are truncated and counted."""

from collections import Counter
from collections.abc import Iterable

from msgspec import Struct
from msgspec.structs import replace

from tars_settings.errors import ConfigurationError, ObjectionError, PushError
from tars_settings.fleet.admin import without_credentials
from tars_settings.fleet.display import Timeline, format_user
from tars_settings.fleet.fleet import Fleet, ask_worker
from tars_settings.fleet.history import ACTIVE_STATES
from tars_settings.fleet.push import parse_edits
from tars_settings.fleet.snapshot import FleetSnapshot, mask_secrets, masked_settings
from tars_settings.mask import MASK
from tars_settings.protocol.merge import Assignment
from tars_settings.protocol.names import ALL, service_of
from tars_settings.protocol.status import is_frozen
from tars_settings.schema.parsing import write_text
from tars_settings.ui.answers import (
    MAX_NAMES,
    MAX_PUSHES,
    PushAnswer,
    ServiceAnswer,
    SettingAnswer,
    WorkersAnswer,
    describe_result,
    describe_workers,
    list_settings,
    search_workers,
)
from tars_settings.ui.views.chips import list_chips
from tars_settings.ui.views.history import HistoryEntry, list_history, list_rollouts
from tars_settings.ui.views.overview.cohorts import by_service, count_by_service, find_cohorts, select
from tars_settings.ui.views.overview.problems import Problems, list_problems
from tars_settings.ui.views.overview.state import MAX_RECENT_CHANGES, OVERVIEW, Overview, describe_overview
from tars_settings.ui.views.review import fingerprint
from tars_settings.ui.views.rows import Row, describe_rows

MAX_WORKERS = 100
"""The maximum number of workers listed. The rest can be found by searching."""


class Temporary(Struct, frozen=True):
    """A temporary override, or a temporary reset, of one key."""

    scope: str
    key: str
    text: str | None
    """The masked value as a string."""
    epoch: int
    author: str
    at: int
    for_s: int
    is_canary: bool
    """Whether the value belongs to a running or stalled rollout."""


class Targets(Struct, frozen=True):
    """The scopes within a service that a push can go to."""

    groups: list[str]
    instances: list[str]
    """The first few workers, those with values of their own, and the selected one."""
    changed: list[str]
    """The groups and workers that have values of their own."""
    sizes: dict[str, int]
    """The number of known workers in the service and in each of its groups."""
    unlisted: int
    """The number of workers that are missing from `instances`."""


class PageState(Struct, frozen=True):
    """Everything that the browser renders. `tests/ui/typecheck.py` checks the JavaScript against this type."""

    fleet: str
    broker: str
    by: str
    """The logged-in user."""
    can_reveal: bool
    can_write: bool
    scope: str
    epoch: int
    fingerprint: str
    """Changes whenever the preview of a push to this scope could change."""
    services: list[ServiceAnswer]
    targets: Targets
    workers: WorkersAnswer
    worker_problems: Problems
    """The problems of the scope's own workers."""
    settings: list[SettingAnswer]
    rows: dict[str, Row]
    history: list[HistoryEntry]
    older_pushes: int
    rollouts: list[HistoryEntry]
    """The active rollouts of the service, and the latest one if it has failed."""
    push: PushAnswer | None
    temporary: list[Temporary]
    problems: list[str]
    disconnected_at: float
    overview: Overview | None = None
    unconfirmed: str = ""
    """A warning if the scope is one worker, and `settings` are the fleet's values instead of that worker's own."""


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
    can_write: bool = True,
) -> PageState:
    """Return the web UI's state for a scope, by default the first service, or for `OVERVIEW`.

    *search* searches the fleet and *words* the history, which lists up to *pushes* entries older than the Unix time
    *before*. *push* is the revision whose acknowledgements are shown.
    """
    if scope == OVERVIEW:
        return _describe_home(fleet, search, by, can_reveal, can_write)
    scope = scope or next(iter(fleet.services()), ALL)
    # Taken first, so that an edit based on this state conflicts with any newer push.
    snapshot = fleet.snapshot(scope)
    in_use = ask_worker(fleet, scope)
    settings = list_settings(snapshot, scope, in_use)
    result = fleet.follow_push(scope, push) if push else None
    cohorts = find_cohorts(snapshot)
    own = select(cohorts, scope)
    workers = describe_workers((it, [note for note, _ in cohort.advice]) for cohort in own for it in cohort.workers)
    frozen = {it.name for cohort in own for it in cohort.workers if is_frozen(it.status)}
    workers = [replace(it, state="frozen") if it.name in frozen else it for it in workers]
    own_notes = [replace(n, worker=it.name) for c in own for n, _ in c.advice if n.key for it in c.workers]
    timelines = {it: Timeline(snapshot, it, count_ended=False) for it in (scope, service_of(scope))}
    history, older = list_history(snapshot, timelines[scope], words, before, pushes)
    rollouts = list_rollouts(snapshot, timelines[service_of(scope)])
    overrides = snapshot.overrides(scope)
    resets = [value for value in snapshot.assignments(scope) if value.is_unset]
    chips = list_chips(fleet, snapshot, scope, settings, own_notes)
    return PageState(
        by=by,
        can_reveal=can_reveal,
        can_write=can_write,
        fleet=fleet.config.fleet_key.fleet_id if fleet.config.fleet_key else "",
        broker=without_credentials(fleet.config.broker or ""),
        scope=scope,
        epoch=snapshot.last_epoch(scope),
        fingerprint=fingerprint(snapshot, scope),
        services=count_by_service(by_service(snapshot, cohorts)),
        targets=_list_targets(snapshot, scope),
        workers=search_workers(workers, search, MAX_NAMES),
        worker_problems=list_problems(snapshot, timelines[service_of(scope)], own, cohorts),
        settings=settings,
        rows=describe_rows(snapshot, service_of(scope), settings, chips),
        history=history,
        older_pushes=older,
        rollouts=rollouts,
        push=describe_result(snapshot, result) if result else None,
        temporary=[_describe_temporary(snapshot, value, rollouts) for value in (*overrides, *resets) if value.for_s],
        problems=list(fleet.problems),
        disconnected_at=fleet.disconnected_at,
        unconfirmed="" if in_use else _describe_unconfirmed(snapshot, scope),
    )


def _describe_unconfirmed(snapshot: FleetSnapshot, scope: str) -> str:
    """Return the warning for a worker whose values are unknown, or an empty string if *scope* is not a worker."""
    workers = [worker for worker in snapshot.workers(scope) if worker.scopes[-1] == scope]
    if not workers:
        return ""
    if any(is_frozen(worker.status) for worker in workers):
        cause = "is frozen by TARS_SETTINGS_FOLLOW"
    else:
        cause = "has not reported its values" if any(worker.is_online for worker in workers) else "is offline"
    return f"Unconfirmed: {scope} {cause}. The fields show the fleet's values, and the worker may hold other values."


def _describe_home(fleet: Fleet, search: str, by: str, can_reveal: bool, can_write: bool) -> PageState:
    """Return the state of the overview, which has no settings form and queries no workers."""
    snapshot = fleet.snapshot(ALL)
    cohorts = find_cohorts(snapshot)
    services = by_service(snapshot, cohorts)
    timeline = Timeline(snapshot, ALL, count_ended=False)
    history, older = list_history(snapshot, timeline, limit=MAX_RECENT_CHANGES)
    return PageState(
        by=by,
        can_reveal=can_reveal,
        can_write=can_write,
        fleet=fleet.config.fleet_key.fleet_id if fleet.config.fleet_key else "",
        broker=without_credentials(fleet.config.broker or ""),
        scope=OVERVIEW,
        epoch=0,
        fingerprint="",
        services=count_by_service(services),
        targets=Targets([], [], [], {}, 0),
        workers=WorkersAnswer(len(snapshot.workers()), []),
        worker_problems=list_problems(snapshot, timeline, cohorts, cohorts),
        settings=[],
        rows={},
        history=history,
        older_pushes=older,
        push=None,
        temporary=[],
        rollouts=list_rollouts(snapshot, timeline),
        problems=list(fleet.problems),
        disconnected_at=fleet.disconnected_at,
        overview=describe_overview(snapshot, services, search),
    )


def check_text(fleet: Fleet, scope: str, key: str, text: str | None) -> dict[str, str | bool | None]:
    """Return the normalised form of an input string, or its validation error. Workers do not validate it.

    `can_store` is true if the input is valid and contains no secret, so that the browser may save it as a draft.
    """
    snapshot = fleet.snapshot(scope)
    values = snapshot.parse(scope, {key: text})
    in_use = ask_worker(fleet, scope, [key]) if MASK in (text or "") else {}  # A masked entry may be the worker's own.
    shown = {setting.info.key: setting.value for setting in masked_settings(snapshot, scope, key, in_use=in_use)}
    try:
        changed, removed = parse_edits(snapshot, scope, {key: text}, shown)
        fleet.check_grants(scope, [*changed, *removed])
        fleet.check(scope, changed, removed, ask=False)
    except (ConfigurationError, PushError) as error:
        text = error.message.removeprefix(f"{key} ").removeprefix(f"{key}.").removeprefix(f"{key}: ")
        return {"error": text, "can_force": isinstance(error, ObjectionError)}
    can_store = all(snapshot.mask(scope, it) == it for it in (values, changed))
    return {"error": "", "meaning": write_text(snapshot.schema(scope), key, values[key]), "can_store": can_store}


def _describe_temporary(snapshot: FleetSnapshot, assignment: Assignment, rollouts: Iterable[HistoryEntry]) -> Temporary:
    scope, key = assignment.scope, assignment.key
    shown = mask_secrets(snapshot, scope, key, assignment.value, is_secret=assignment.is_secret)
    text = write_text(snapshot.schema(service_of(scope)), key, shown)
    origin = assignment.epoch, format_user(snapshot, assignment), assignment.at
    active = (it.rollout for it in rollouts if it.rollout and it.rollout.state in ACTIVE_STATES)
    is_canary = any((stage.scope, stage.epoch) == (scope, assignment.epoch) for it in active for stage in it.stages)
    return Temporary(scope, key, text, *origin, assignment.for_s, is_canary)


def _list_targets(snapshot: FleetSnapshot, scope: str) -> Targets:
    service = service_of(scope)
    workers = snapshot.workers(service)
    sizes = Counter(group for worker in workers for group in worker.group_scopes)
    groups = set(sizes)
    with_values = {other for other in snapshot.scopes(service) if "@" in other}
    instances = {scope, *with_values, *(worker.scopes[-1] for worker in workers[:MAX_WORKERS])}
    return Targets(
        groups=sorted(groups),
        instances=sorted(instances - groups - {service}),
        changed=sorted(filter(snapshot.has_values, with_values)),
        sizes={service: len(workers), **sizes},
        unlisted=len({worker.scopes[-1] for worker in workers} - instances),
    )
