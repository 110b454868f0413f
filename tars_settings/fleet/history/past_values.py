"""The history of one scope, indexed to tell which value a key had when a push to any scope was made."""

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Sequence
from functools import cached_property
from typing import Any, NamedTuple

from msgspec import UNSET

from tars_settings.fleet.history.journals import Journals
from tars_settings.fleet.history.log import PastPush, is_complete_at
from tars_settings.protocol.merge import look_up, put
from tars_settings.protocol.names import is_at_or_above, overlap

Position = tuple[int, int]
"""Sorts the pushes of different scopes chronologically."""


class PastValue(NamedTuple):
    """The unmasked permanent value of a key in one scope."""

    value: Any
    """`msgspec.UNSET` if the scope had none."""
    is_secret: bool = False


class PastValues:
    """The pushes to a scope with their positions, oldest first. *history* lists them newest first."""

    def __init__(self, journals: Journals, scope: str, history: Sequence[PastPush]) -> None:
        self._journals, self._scope = journals, scope
        self._past = journals.past_journals(scope, journals.with_removed)
        self._revoked_at = journals.revoked_at(scope)
        known = (*journals.with_removed.journals(scope), *self._past)
        orders = {delta.epoch: delta.order for journal in known for delta in journal.deltas}
        self.pushes = history[::-1]
        self.positions: list[Position] = []
        for push in self.pushes:
            # `order` separates the pushes of one second (W8). A slow clock must not reorder the pushes of one scope.
            self.positions.append(max([(push.at, orders.get(push.epoch, 0)), *self.positions[-1:]]))

    def is_complete_at(self, epoch: int) -> bool:
        """Return whether this host knows every value that was in effect at a revision."""
        return not self._has_gaps or is_complete_at(self._journals.with_removed, self._scope, self._past, epoch)

    def value_before(self, position: Position, key: str) -> PastValue | None:
        """Return the value of a key just before a position, or None if a missing push may have changed it."""
        count = bisect_left(self.positions, position)
        previous = self.pushes[count - 1].epoch if count else 0
        if not all(map(self.is_complete_at, (previous, *(push.epoch - 1 for push in self.pushes[count : count + 1])))):
            return None
        indexes, relevant = self._by_field.get(_field(key), []), []
        for place in reversed(range(bisect_left(indexes, count))):
            push = self.pushes[indexes[place]]
            if push.is_revoked and self._revoked_at[push.epoch] < position[0]:
                continue
            relevant.append(push)
            if any(is_at_or_above(other, key) for other in push_keys(push)):
                break
        tree: dict[str, Any] = {}
        for push in reversed(relevant):
            for other in sorted(push_keys(push)):
                put(tree, other, push.values.get(other, UNSET))
        return PastValue(look_up(tree, key), any(overlap(other, key) for push in relevant for other in push.secret))

    @cached_property
    def _has_gaps(self) -> bool:
        return bool(self._journals.history_gaps(self._scope))

    @cached_property
    def _by_field(self) -> dict[str, list[int]]:
        """The indexes of the permanent pushes to each top-level field."""
        indexes = defaultdict[str, list[int]](list)
        for index, push in enumerate(self.pushes):
            for field in () if push.for_s else set(map(_field, push_keys(push))):
                indexes[field].append(index)
        return indexes


def push_keys(push: PastPush) -> tuple[str, ...]:
    """Return the keys that a push sets or unsets."""
    return (*push.values, *push.unset)


def _field(key: str) -> str:
    return key.partition(".")[0]
