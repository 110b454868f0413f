"""Pushes whose values are in effect again because a later push was rolled back.

The value then belongs to the rollback, and undoing that would bring back the later push. To go further back, an
operator rolls back the push that the value first came from.
"""

from collections.abc import Iterable, Sequence

from tars_settings.fleet.history.log import PastPush
from tars_settings.protocol.merge import Assignment
from tars_settings.protocol.names import overlap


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
        last_kept = current.rollback.to if current.rollback.undo is None else current.rollback.undo - 1
        if push.epoch > (last_kept or 0) or not any(overlap(key, other) for other in (*push.values, *push.unset)):
            continue
        is_same_value = key in push.values and key in current.values and push.values[key] == current.values[key]
        if not is_same_value and not (key in push.unset and key in current.unset):
            return None
        current = push
    return None if current.rollback else current
