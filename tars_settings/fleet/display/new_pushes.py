"""Finding the pushes that have arrived since the last look, at a cost that does not grow with the history."""

from typing import NamedTuple

from tars_settings.fleet.history.past_pushes import PastPush
from tars_settings.fleet.snapshot.snapshot import FleetSnapshot


class News(NamedTuple):
    """New or newly revoked pushes, oldest first in each scope, and a snapshot whose history suffices to show them."""

    pushes: list[PastPush]
    snapshot: FleetSnapshot


class NewPushes:
    """Follows the pushes that concern a scope's workers, starting after those in *snapshot*."""

    def __init__(self, snapshot: FleetSnapshot, scope: str) -> None:
        self._scope = scope
        self._store = snapshot.pushes.store
        self._seen = set(map(_identify, self._list_pushes(snapshot)))

    def take(self, snapshot: FleetSnapshot) -> News:
        """Return what a later snapshot adds."""
        previous, self._store = self._store, snapshot.pushes.store
        is_trust_new = previous.trust != self._store.trust
        if is_trust_new:
            # A new trust document can revoke a push of any age, so look at the whole history.
            pushes = self._list_pushes(snapshot)
        else:
            snapshot = FleetSnapshot(snapshot.pushes.since(previous), snapshot.reports)
            pushes = [push for push in self._list_pushes(snapshot) if not push.is_revoked]
        new = [push for push in pushes if _identify(push) not in self._seen]
        if is_trust_new:
            # Start `_seen` afresh, so that a push is reported again if the new trust document has undone its
            # revocation.
            self._seen.clear()
        self._seen.update(map(_identify, pushes))
        return News(new, snapshot)

    def _list_pushes(self, snapshot: FleetSnapshot) -> list[PastPush]:
        pushes: list[PastPush] = []
        for scope in snapshot.scopes(self._scope):
            pushes += reversed(snapshot.history(scope))
        return pushes


def _identify(push: PastPush) -> tuple[object, ...]:
    return push.scope, push.epoch, push.writer, push.at, push.is_revoked
