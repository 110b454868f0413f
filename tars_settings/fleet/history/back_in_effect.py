"""Pushes whose values are in effect again because a later push was rolled back.

Suppose that revision 1 sets a value, 2 changes it, and 3 rolls back 2. The value then belongs to revision 3, and
undoing 3 would bring back the value of 2. To go further back, an operator rolls back revision 1.
"""

from collections.abc import Iterable, Sequence

from tars_settings.fleet.history.past_pushes import PastPush
from tars_settings.protocol.merge import Assignment
from tars_settings.protocol.names import overlap
from tars_settings.protocol.reasons import Rollback


def find_restored(history: Sequence[PastPush], current: Iterable[Assignment]) -> dict[str, PastPush]:
    """Return the original push of each *current* value that a rollback has put back, by key.

    *history* is that of the same scope, newest first.
    """
    permanent = [push for push in history if not push.for_s and not push.is_revoked]
    rollbacks = {push.epoch: push for push in permanent if push.rollback}
    restored = {}
    for value in current:
        if value.for_s or value.epoch not in rollbacks:
            continue
        if original := _find_original(permanent, rollbacks[value.epoch], value.key):
            restored[value.key] = original
    return restored


def _find_original(history: Sequence[PastPush], rollback: PastPush, key: str) -> PastPush | None:
    """Follow a value through rollbacks to the push that first set it. *history* is newest first."""
    current = rollback
    for push in history:
        if current.rollback is None:
            break
        if push.epoch > _last_kept_epoch(current.rollback):
            continue
        if not any(overlap(key, other) for other in (*push.values, *push.unset)):
            continue
        if not _is_same_change(push, current, key):
            return None
        current = push
    return None if current.rollback else current


def _last_kept_epoch(rollback: Rollback) -> int:
    """Return the latest revision whose values a rollback can have put back."""
    if rollback.undo is not None:
        return rollback.undo - 1
    return rollback.to or 0


def _is_same_change(push: PastPush, other: PastPush, key: str) -> bool:
    """Return whether two pushes both unset a key, or both give it the same value."""
    if key in push.unset and key in other.unset:
        return True
    return key in push.values and key in other.values and push.values[key] == other.values[key]
