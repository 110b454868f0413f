"""Completes a push's result with overrides that no worker reports, cancelled temporary values and local values."""

from collections.abc import Callable, Collection, Iterable, Mapping

from msgspec.structs import replace

from tars_settings.errors import TarsSettingsError
from tars_settings.fleet.push.renames import Renames
from tars_settings.fleet.push.result import PushResult, WorkerKey
from tars_settings.fleet.snapshot.field_index import FieldIndex, index_by_field
from tars_settings.fleet.snapshot.formatting import format_value
from tars_settings.fleet.snapshot.holdings import WorkerView
from tars_settings.fleet.snapshot.push_obstacles import find_push_overrides, find_stronger_scopes
from tars_settings.fleet.snapshot.snapshot import FleetSnapshot
from tars_settings.protocol.journal import Delta
from tars_settings.protocol.merge import Assignment
from tars_settings.protocol.names import keys_above, top_level_field
from tars_settings.protocol.query import Answer
from tars_settings.protocol.reasons import marked_rollback
from tars_settings.protocol.shadowing import shadowed_values, unsets_other_entries
from tars_settings.protocol.temporary import CANCEL_TTL_S

Ask = Callable[..., Mapping[str, Answer]]
"""`Fleet.ask`."""


def add_overrides(result: PushResult, snapshot: FleetSnapshot, keys: Collection[str], ask: Ask) -> PushResult:
    """Return *result* with `overrides`, and with the values in `hidden`. Blocks to query the workers for those."""
    overrides = () if result.replaced else tuple(sorted(_find_unreported(result, snapshot, keys), key=str))
    return replace(result, overrides=overrides, hidden=_with_values(result, snapshot, ask))


def find_ended(push: Delta, requested: Collection[str], earlier: Iterable[Assignment]) -> tuple[Assignment, ...]:
    """Return the value for `PushResult.ended`. *earlier* are the assignments of the scope before the push.

    *requested* are the keys that the operator named. The push has more if a whole dict stands in for an entry.
    """
    restores_values = not push.for_s and marked_rollback(push.reason) is not None
    pushed_keys, requested_keys = set(push.keys), set(requested)
    ended = []
    for assignment in earlier:
        if not assignment.for_s or not _is_covered(assignment, pushed_keys):
            continue
        # The operator means to end a temporary value by cancelling it, or by pushing its key permanently.
        is_intended = push.for_s <= CANCEL_TTL_S and _is_covered(assignment, requested_keys)
        # If a rollback restores permanent values, list every temporary value that it ends, because the operator may
        # not expect any of them to end.
        if restores_values or not is_intended:
            ended.append(assignment)
    return tuple(ended)


def _is_covered(assignment: Assignment, keys: set[str]) -> bool:
    return not keys.isdisjoint(keys_above(assignment.key))


def _find_unreported(result: PushResult, snapshot: FleetSnapshot, keys: Collection[str]) -> set[WorkerKey]:
    """Return the scopes that override the push for offline workers, or for workers that have yet to join."""
    scope = result.scope
    renames = Renames(snapshot, scope)
    overridden_workers = {override.worker for override in result.stronger}
    found = set[WorkerKey]()
    reported = set[WorkerKey]()
    joined_scopes = set[str]()
    for view, workers in snapshot.workers_by_view(scope).items():
        joined_scopes.update(view.scopes)
        if not view.is_online:
            found |= _find_overrides(view, scope, keys)
            found |= _find_under_other_names(view, scope, keys, renames)
        elif workers[0].name in overridden_workers:
            reported |= _find_overrides(view, scope, keys)
    if without_workers := snapshot.scopes_over(scope) - joined_scopes:
        found |= _find_in_scopes(snapshot, scope, keys, without_workers)
    return found - reported


def _find_overrides(view: WorkerView, scope: str, keys: Collection[str]) -> set[WorkerKey]:
    return {WorkerKey(override.source, override.key) for override in find_push_overrides(view, scope, keys)}


def _find_under_other_names(view: WorkerView, scope: str, keys: Collection[str], renames: Renames) -> set[WorkerKey]:
    """Return the overrides under other names of the settings. An offline worker may run a release that reads those."""
    found = set()
    for key in keys:
        for name in renames.names_of(key)[1:]:
            for source in find_stronger_scopes(view, scope, name):
                found.add(WorkerKey(source, key))
    return found


def _find_in_scopes(
    snapshot: FleetSnapshot, scope: str, keys: Collection[str], stronger_scopes: Iterable[str]
) -> set[WorkerKey]:
    """Return which of the *stronger_scopes* override the *keys* of a push, judging by their values alone."""
    current_names = snapshot.current_names(scope, keys)
    pushed_names = {current_names.get(key, key): key for key in keys}
    own = [assignment for assignment in snapshot.assignments(scope) if assignment.key in pushed_names]
    found = set()
    for other in stronger_scopes:
        shadowed = shadowed_values([*own, *snapshot.assignments(other)])
        if not shadowed:
            continue
        fields = index_by_field(snapshot.pushes.assignments((scope, other)))
        for assignment, _ in shadowed:
            index = fields.get(top_level_field(assignment.key), FieldIndex([]))
            if not unsets_other_entries(scope, assignment.key, index.around(assignment.key)):
                found.add(WorkerKey(other, pushed_names[assignment.key]))
    return found


def _with_values(result: PushResult, snapshot: FleetSnapshot, ask: Ask) -> tuple[WorkerKey, ...]:
    """Return `result.hidden` with the masked local value as each message, if the worker discloses it."""
    names = {it.worker for it in result.hidden}
    if not names:
        return ()
    workers = {worker.name: worker for worker in snapshot.workers(result.scope) if worker.name in names}
    own_keys = {}
    for it in result.hidden:
        worker = workers.get(it.worker)
        own_keys[it] = snapshot.worker_views.of(worker).own_name(it.key) if worker else it.key
    try:
        answers = ask(workers.values(), set(own_keys.values()))
    except TarsSettingsError:
        # The push is already published, so a failed query must not keep its result from the caller.
        return result.hidden
    texts = {}
    for name, answer in answers.items():
        for used in answer.settings:
            texts[name, used.key] = format_value(snapshot, name, used.key, used.value)
    return tuple(replace(it, message=texts.get((it.worker, own_keys[it]), "")) for it in result.hidden)
