"""Which workers use the values of a past push now, according to their latest status."""

from collections.abc import Callable, Iterable, Sequence

from tars_settings.fleet.history.log import PastPush
from tars_settings.fleet.snapshot.notes import Note
from tars_settings.fleet.snapshot.workers import Worker, has_received
from tars_settings.protocol.merge import Assignment
from tars_settings.protocol.names import KeySet
from tars_settings.protocol.shadowing import shadowed_values
from tars_settings.protocol.store import JournalStore

_OBSTACLES = ("refused", "hidden", "restart", "old version", "old key", "catching up")


def find_adopters(
    push: PastPush,
    workers: Sequence[Worker],
    store: JournalStore,
    assignments: Callable[[str], Sequence[Assignment]],
    notes: Callable[[Worker], Iterable[Note]],
) -> list[Worker] | None:
    """Return those of the online *workers* that use all values of a push, or None unless they are all in effect.

    *assignments* returns the effective assignments of a scope.
    """
    scope, keys = push.scope, KeySet(push.values)
    in_effect = assignments(scope)
    is_superseded = any(a.epoch > push.epoch and keys.overlaps(a.key) for a in in_effect)
    if is_superseded or not {a.key for a in in_effect if a.epoch == push.epoch}.issuperset(push.values):
        return None
    shadowed = {
        scopes: any(
            (value.scope, value.epoch) == (scope, push.epoch)
            for value, _ in shadowed_values([a for other in scopes for a in assignments(other)])
        )
        for scopes in {_with_values(worker, store) for worker in workers}
    }

    def is_obstacle(note: Note) -> bool:
        is_this_push = note.scope in ("", scope) and note.epoch in (0, push.epoch)
        return note.kind in _OBSTACLES and is_this_push and (not note.key or keys.overlaps(note.key))

    adopters = []
    for worker in workers:
        if not has_received(worker, store.journals(scope)) or shadowed[_with_values(worker, store)]:
            continue
        if push.for_s and worker.status.at >= push.at + push.for_s:  # Expired by the worker's clock.
            continue
        if any(map(keys.overlaps, worker.status.unknown)) or any(map(is_obstacle, notes(worker))):
            continue
        adopters.append(worker)
    return adopters


def _with_values(worker: Worker, store: JournalStore) -> tuple[str, ...]:
    return tuple(filter(store.journals, worker.scopes))
