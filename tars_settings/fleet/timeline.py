"""The timeline of a scope: everything that changed the settings of its workers, with one entry per user action."""

from collections.abc import Iterator, Sequence
from operator import itemgetter

from tars_settings.fleet.history.log import PastPush
from tars_settings.fleet.snapshot.snapshot import FleetSnapshot
from tars_settings.protocol.names import ALL, service_of


def list_affecting_pushes(snapshot: FleetSnapshot, scope: str) -> list[PastPush]:
    """Return the unmasked pushes that affect the workers of a scope, newest first.

    These are the pushes to the scope, to the scopes that it inherits from, and to the scopes that override it for some
    of its workers. A push to `_all` counts only if the service defines one of its keys.
    """
    pushes: list[tuple[tuple[int, int], PastPush]] = []
    for other in dict.fromkeys((*snapshot.scopes(scope), scope)):
        history = snapshot.history(other)
        if other == ALL != scope:
            foreign = _foreign_keys(snapshot, scope, {key for push in history for key in _keys(push)})
            history = [push for push in history if not foreign.issuperset(_keys(push))]
        pushes += _with_positions(snapshot, other, history)
    pushes.sort(key=itemgetter(0))
    return [push for _, push in reversed(pushes)]


def _with_positions(
    snapshot: FleetSnapshot, scope: str, history: Sequence[PastPush]
) -> Iterator[tuple[tuple[int, int], PastPush]]:
    """Yield a scope's pushes, oldest first, each after a key that sorts it among the pushes to other scopes."""
    store = snapshot.pushes.store
    journals = (*store.journals(scope), *snapshot.pushes.past_journals(scope, store))
    orders = {delta.epoch: delta.order for journal in journals for delta in journal.deltas}
    position = 0, 0
    for push in reversed(history):
        # `order` separates the pushes of one second (W8). A slow clock must not reorder the pushes of one scope.
        position = max(position, (push.at, orders.get(push.epoch, 0)))
        yield position, push


def _foreign_keys(snapshot: FleetSnapshot, scope: str, keys: set[str]) -> set[str]:
    """Return the keys that a scope's service defines under no name. Empty if its settings are unknown."""
    report = snapshot.report(service_of(scope))
    if scope == ALL or not any(schema.properties for schema in report.schemas):
        return set()
    unknown = {key for key in keys if not any(schema.find(key) for schema in report.schemas)}
    return unknown - report.current_names(unknown).keys()


def _keys(push: PastPush) -> tuple[str, ...]:
    return (*push.values, *push.unset)
