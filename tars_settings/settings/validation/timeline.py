"""The pushes of all of a worker's scopes, and the expiry of temporary ones, in the order in which they happened."""

import heapq
from collections import defaultdict
from collections.abc import Container, Iterable, Iterator, Sequence
from functools import cached_property
from itertools import groupby
from operator import attrgetter, itemgetter
from typing import NamedTuple

from msgspec.structs import replace

from tars_settings.protocol.merge import Assignment, PushId
from tars_settings.protocol.names import keys_above
from tars_settings.protocol.reasons import rolled_back_since
from tars_settings.protocol.temporary import CANCEL_TTL_S, ends_at
from tars_settings.protocol.writing.epochs import order_of
from tars_settings.settings.validation.attempt import AssignmentId, assignment_id


class Event(NamedTuple):
    """A push, or the expiry of a temporary push."""

    assignments: tuple[Assignment, ...]
    is_expiry: bool = False

    @property
    def is_rollback(self) -> bool:
        """Whether the push undoes earlier ones."""
        return rolled_back_since(self.assignments[0]) is not None


class Timeline:
    """The history of a worker's assignments. A *position* is an index into `events`."""

    def __init__(self, assignments: Sequence[Assignment]) -> None:
        """*assignments* are in the order that `merge` expects: scope after scope, and in each the oldest first."""
        pushes: dict[PushId, list[Assignment]] = defaultdict(list)
        for assignment in assignments:
            pushes[assignment.push].append(assignment)
        self._pushes = pushes
        self._running = {id_: tuple(map(_before_expiry, push)) for id_, push in pushes.items()}
        # Within a scope, epochs decide the order, whatever the writers' clocks said.
        by_scope = [
            [(order_of(id_.at, pushes[id_][0].order), Event(self._running[id_])) for id_ in ids]
            for _, ids in groupby(pushes, attrgetter("scope"))
        ]
        events = [event for _, event in heapq.merge(*by_scope, key=itemgetter(0))]
        self.events = list(_with_expiries(events, pushes))
        self._pushed_at = {e.assignments[0].push: n for n, e in enumerate(self.events) if not e.is_expiry}
        self._expired_at = {e.assignments[0].push: n for n, e in enumerate(self.events) if e.is_expiry}

    def position(self, id_: AssignmentId) -> int:
        """Return the position of the push that made an assignment."""
        return self._pushed_at[id_[1]]

    def assignments(self, end: int, pinned: Container[AssignmentId] = ()) -> Iterator[Assignment]:
        """Yield the assignments as they were before position *end*, plus *pinned* later ones, in merge order."""
        for id_, push in self._pushes.items():
            if self._pushed_at[id_] < end:
                yield from push if self._expired_at.get(id_, end) < end else self._running[id_]
            elif pinned:
                yield from (assignment for assignment in push if assignment_id(assignment) in pinned)

    def removed_by(self, position: int, ignored: Container[AssignmentId] = ()) -> list[AssignmentId]:
        """Return the earlier assignments that an event unsets, rolls back or expires. *ignored* ones remove nothing.

        An ordinary new value replaces the previous one but does not remove it: that one remains the fallback.
        """
        event = self.events[position]
        if event.is_expiry:
            return list(map(assignment_id, event.assignments))
        return [
            assignment_id(earlier)
            for assignment in event.assignments
            if assignment_id(assignment) not in ignored and (since := _removes_since(assignment)) is not None
            for earlier in self._at_or_below[assignment.scope, assignment.key]
            if earlier.epoch >= since and self._pushed_at[earlier.push] < position
            if earlier.for_s or not assignment.for_s
        ]

    def trimmed_by(self, position: int) -> list[AssignmentId]:
        """Return the earlier objects from which an event removes a part."""
        event = self.events[position]
        return [
            assignment_id(earlier)
            for assignment in event.assignments
            if assignment.is_unset and not assignment.for_s
            for key in keys_above(assignment.key)[1:]
            for earlier in self._at_or_below[assignment.scope, key]
            if earlier.key == key and isinstance(earlier.value, dict) and self._pushed_at[earlier.push] < position
        ]

    def is_removed(self, id_: AssignmentId, end: int) -> bool:
        """Return whether an event before *end* removes an assignment."""
        return self._removed_at.get(id_, end) < end

    @cached_property
    def _removed_at(self) -> dict[AssignmentId, int]:
        return {id_: position for position in reversed(range(len(self.events))) for id_ in self.removed_by(position)}

    @cached_property
    def _at_or_below(self) -> dict[tuple[str, str], list[Assignment]]:
        """The assignments at or below each key, by scope and key."""
        index = defaultdict(list)
        for assignment in self.assignments(len(self.events)):
            for key in keys_above(assignment.key):
                index[assignment.scope, key].append(assignment)
        return index


def _removes_since(assignment: Assignment) -> int | None:
    """Return the lowest epoch of the values that an assignment removes at its key, or None if it removes nothing."""
    if (since := rolled_back_since(assignment)) is not None:
        return since
    # A temporary unset only hides a value for a while.
    return 0 if assignment.for_s == CANCEL_TTL_S or (assignment.is_unset and not assignment.for_s) else None


def _before_expiry(assignment: Assignment) -> Assignment:
    """Return an assignment as it was when it was pushed. One that cancels a temporary value never starts."""
    return (
        replace(assignment, is_ended=False) if assignment.is_ended and assignment.for_s > CANCEL_TTL_S else assignment
    )


def _with_expiries(events: Iterable[Event], pushes: dict[PushId, list[Assignment]]) -> Iterator[Event]:
    """Yield the pushes, and each expiry before the first push that was made after it."""
    pending: list[tuple[int, int, Event]] = []
    for number, event in enumerate(events):
        first = event.assignments[0]
        while pending and pending[0][0] <= first.at:
            yield heapq.heappop(pending)[2]
        yield event
        if pushes[first.push][0].is_ended and not first.is_ended:
            heapq.heappush(pending, (ends_at(first), number, Event(event.assignments, is_expiry=True)))
    yield from (event for _, _, event in sorted(pending))
