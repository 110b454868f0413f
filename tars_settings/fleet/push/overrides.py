"""What the final result of a push adds about overrides: those that no worker has reported, and local values."""

from collections.abc import Callable, Collection, Iterator, Mapping

from msgspec.structs import replace

from tars_settings.errors import TarsSettingsError
from tars_settings.fleet.push.renames import Renames
from tars_settings.fleet.push.result import PushResult, WorkerKey
from tars_settings.fleet.snapshot.formatting import format_value
from tars_settings.fleet.snapshot.snapshot import FleetSnapshot, worker_views, workers_by_view
from tars_settings.protocol.query import Answer
from tars_settings.protocol.shadowing import shadowed_values, unsets_other_entries

Ask = Callable[..., Mapping[str, Answer]]
"""`Fleet.ask`."""


def add_overrides(result: PushResult, snapshot: FleetSnapshot, keys: Collection[str], ask: Ask) -> PushResult:
    """Return *result* with `overrides`, and with the values in `hidden`. Blocks to query the workers for those."""
    overrides = () if result.replaced else tuple(sorted(set(_find_unreported(result, snapshot, keys)), key=str))
    return replace(result, overrides=overrides, hidden=_with_values(result, snapshot, ask))


def _find_unreported(result: PushResult, snapshot: FleetSnapshot, keys: Collection[str]) -> Iterator[WorkerKey]:
    """Yield the scopes that override the push for offline workers, or for workers that have yet to join."""
    scope, views = result.scope, workers_by_view(snapshot, result.scope)
    overridden = {it.worker for it in result.stronger}
    reported, found = set[tuple[str, str]](), set[tuple[str, str]]()
    renames = Renames(snapshot, scope)
    # An offline worker may run a release that also reads another name of a setting.
    other_names = [(key, name) for key in keys for name in renames.names_of(key)[1:]]
    for view, workers in views.items():
        if not view.is_online:
            found.update((it.source, it.key) for it in view.find_overrides(scope, keys))
            for key, name in other_names:
                found.update((source, key) for source in view.find_stronger_scopes(scope, name))
        elif workers[0].name in overridden:
            reported.update((it.source, it.key) for it in view.find_overrides(scope, keys))
    names = snapshot.current_names(scope, keys)
    as_pushed = {names.get(key, key): key for key in keys}
    own = [assignment for assignment in snapshot.assignments(scope) if assignment.key in as_pushed]
    for other in snapshot.scopes_over(scope).difference(*(view.scopes for view in views)):
        shadowed = shadowed_values([*own, *snapshot.assignments(other)])
        for assignment, _ in shadowed:
            if not unsets_other_entries(scope, assignment.key, list(snapshot.pushes.assignments((scope, other)))):
                found.add((other, as_pushed[assignment.key]))
    for source, key in found - reported:
        yield WorkerKey(source, key)


def _with_values(result: PushResult, snapshot: FleetSnapshot, ask: Ask) -> tuple[WorkerKey, ...]:
    """Return `result.hidden` with the masked local value as each message, if the worker discloses it."""
    names = {it.worker for it in result.hidden}
    if not names:
        return ()
    workers = {worker.name: worker for worker in snapshot.workers(result.scope) if worker.name in names}
    own_keys = {}
    for it in result.hidden:
        worker = workers.get(it.worker)
        own_keys[it] = worker_views(snapshot).of(worker).own_name(it.key) if worker else it.key
    try:
        answers = ask(workers.values(), set(own_keys.values()))
    except TarsSettingsError:  # The push is already published, so its result must reach the caller.
        return result.hidden
    texts = {}
    for name, answer in answers.items():
        for used in answer.settings:
            texts[name, used.key] = format_value(snapshot, name, used.key, used.value)
    return tuple(replace(it, message=texts.get((it.worker, own_keys[it]), "")) for it in result.hidden)
