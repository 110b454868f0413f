"""Pushes whose values are in effect again because a later push was rolled back.

The value then belongs to the rollback, and undoing that would bring back the later push. To go further back, an
operator rolls back the push that the value first came from.
"""

from collections.abc import Sequence

from tars_settings.errors import PushError
from tars_settings.fleet.history import PastPush
from tars_settings.fleet.push import Changes
from tars_settings.fleet.snapshot import FleetSnapshot
from tars_settings.protocol.names import keys_above, overlap
from tars_settings.protocol.reasons import undo_marker


def find_restored(snapshot: FleetSnapshot, scope: str) -> dict[str, PastPush]:
    """Return the original push of each value that a rollback has put back into effect, by key."""
    history = [push for push in snapshot.history(scope) if not push.for_s and not push.is_revoked]
    rollbacks = {push.epoch: push for push in history if push.rollback}
    restored = {}
    for value in snapshot.assignments(scope):
        if value.for_s or value.epoch not in rollbacks:
            continue
        if original := _find_original(history, rollbacks[value.epoch], value.key):
            restored[value.key] = original
    return restored


def plan_restored_rollback(snapshot: FleetSnapshot, scope: str, epoch: int) -> Changes | None:
    """Return the changes that undo a push with restored values, or None if it has none.

    Raises PushError if the values before the push are unknown, or cannot be told apart from those of other pushes.
    """
    keys = {key for key, original in find_restored(snapshot, scope).items() if original.epoch == epoch}
    if not keys:
        return None
    keys.update(value.key for value in snapshot.assignments(scope) if value.epoch == epoch)
    history = snapshot.history(scope)
    previous = max((push.epoch for push in history if push.epoch < epoch), default=0)
    whole_scope = snapshot.plan_rollback(scope, to=previous)
    is_known = previous == epoch - 1 or not snapshot.history_gaps(scope)
    if not is_known or not keys.issubset(whole_scope.keys):
        raise PushError(f"revision {epoch} of {scope} cannot be rolled back by itself", "push the values that you want")
    own = {key for key in whole_scope.keys if not keys.isdisjoint(keys_above(key))}
    values = {key: value for key, value in whole_scope.values.items() if key in own}
    return Changes(values, tuple(key for key in whole_scope.unset if key in own), undo_marker(epoch))


def _find_original(history: Sequence[PastPush], rollback: PastPush, key: str) -> PastPush | None:
    """Follow a value through rollbacks to the push that first set it. *history* is newest first."""
    current = rollback
    for push in history:
        if current.rollback is None:
            break
        last_kept = current.rollback.to if current.rollback.undo is None else current.rollback.undo - 1
        if push.epoch > (last_kept or 0) or not any(overlap(key, other) for other in (*push.values, *push.unset)):
            continue
        is_same_value = key in push.values and key in current.values and push.values[key] == current.values[key]
        if not is_same_value and not (key in push.unset and key in current.unset):
            return None
        current = push
    return None if current.rollback else current
