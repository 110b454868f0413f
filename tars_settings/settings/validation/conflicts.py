"""Choosing which of the fleet's values a worker rejects when they are not all valid together.

The worker replays its timeline, so the outcome does not depend on when it started or in which order messages arrived:

1. When a push conflicts with the values before it, the push loses, whatever its scope. It loses the keys that the error
   names, or else all of its keys.
2. A rejected value is retried after each later push, unless it was removed.
3. When the removal of a value exposes an invalid one, the worker replays as if the removed value had never been pushed.
   If that would cost a value that is in use, the removal is rejected instead. An expiry cannot be rejected.
4. A value whose removal was accepted never returns.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import groupby
from operator import attrgetter
from types import MappingProxyType
from typing import Generic

from tars_settings.protocol.last_write import LastWriteIndex
from tars_settings.protocol.merge import Assignment
from tars_settings.protocol.status import Refusal
from tars_settings.protocol.temporary import CANCEL_TTL_S
from tars_settings.settings.validation.attempt import AssignmentId, Attempt, S, assignment_id, top_level_field
from tars_settings.settings.validation.resolver import Resolver
from tars_settings.settings.validation.timeline import Timeline

MAX_WORK = 100_000
"""Limits the validations of one selection: about 900 for a few pushes, and 40 for 2,500 of them. After that, fields
with invalid values accept nothing new, and other rejected values are not retried."""

Excluded = Mapping[AssignmentId, Refusal | None]
"""The assignments that a worker does not use: rejected ones with the reason, and removed ones with None."""
NOTHING: Excluded = MappingProxyType({})


class Selection(Generic[S]):
    """One replay of a timeline. *first* is the failed validation of all assignments together."""

    def __init__(
        self, resolver: Resolver[S], assignments: Sequence[Assignment], pinned: Iterable[Assignment], first: Attempt[S]
    ) -> None:
        self._resolver = resolver
        self._first = first
        self._timeline = Timeline(assignments)
        self._events = self._timeline.events
        self._pinned = set(map(assignment_id, pinned))
        """In use and never rejected, although they would not pass validation again."""
        self._attempts_left = MAX_WORK // (len(self._events) + 100)
        self._outcomes: dict[int, Excluded] = {}
        """What is excluded before a position, for the positions that were replayed."""

    def choose(self, received: Sequence[Assignment] = (), excluded: Excluded = NOTHING) -> tuple[Attempt[S], Excluded]:
        """Return the final validation and what it excludes.

        *received* and *excluded* describe the previous selection. If its timeline is a prefix of this one, the replay
        continues from there.
        """
        earlier, end = Timeline(received).events, len(self._events)
        if earlier and self._events[: len(earlier)] == earlier:
            # A validator can depend on the outside world: a missing file may exist by now.
            excluded = self._replay(self._retry(excluded, len(earlier)), len(earlier), end)
        else:
            excluded = self._excluded_before(end)
        return self._attempt(excluded, end), excluded

    def rejections(self, excluded: Excluded) -> list[Refusal]:
        """Return the rejections to report, oldest first: those of values that no accepted push has replaced."""
        current = _current(self._timeline.assignments(len(self._events)), excluded)
        ids = {assignment_id(a) for a in current if a.for_s == CANCEL_TTL_S or not a.is_ended}
        return [
            refusal
            for id_ in sorted(excluded, key=self._timeline.position)
            if id_ in ids and (refusal := excluded[id_])
        ]

    def _attempt(self, excluded: Excluded, end: int) -> Attempt[S]:
        self._attempts_left -= 1
        assignments = self._timeline.assignments(end, self._pinned)
        return self._resolver.attempt(a for a in assignments if assignment_id(a) not in excluded)

    def _excluded_before(self, end: int) -> Excluded:
        if end not in self._outcomes:
            self._replay({}, self._skip_valid({}, 0, end), end)
        return self._outcomes[end]

    def _skip_valid(self, excluded: Excluded, valid: int, end: int) -> int:
        """Bisect for a position up to which all events are valid together, while the next one is not."""
        invalid = end + 1
        while invalid - valid > 1:
            middle = (valid + invalid) // 2
            valid, invalid = (middle, invalid) if self._attempt(excluded, middle).is_valid_so_far else (valid, middle)
        return valid

    def _replay(self, excluded: Excluded, position: int, end: int) -> Excluded:
        self._outcomes[position] = excluded
        while position < end:
            excluded = self._add(excluded, position)
            position += 1
            if self._attempts_left <= 0:
                position = self._skip_valid(excluded, position, end)
            self._outcomes[position] = excluded
        return excluded

    def _add(self, excluded: Excluded, position: int) -> Excluded:
        """Return what is excluded after the event at a position."""
        end = position + 1
        if self._attempts_left > 0 and self._attempt({}, end).is_valid_so_far:
            return {}
        is_expiry = self._events[position].is_expiry
        is_removal = self._timeline.removed_by(position) or self._timeline.trimmed_by(position)
        if is_expiry or (is_removal and self._attempts_left > 0):
            if self._attempt(excluded, end).is_valid_so_far:
                return self._retry(excluded, end)
            rewritten = self._replay_without_removed(excluded, position)
            if is_expiry or self._is_harmless(excluded, rewritten, position):
                return rewritten
        return self._accept_push(excluded, position)

    def _accept_push(self, excluded: Excluded, position: int) -> Excluded:
        """Reject the invalid part of a push. Whatever is accepted may make earlier rejected values valid."""
        excluded, is_used = self._accept(excluded, self._events[position].assignments, position + 1)
        return self._retry(excluded, position + 1) if is_used else excluded

    def _accept(self, excluded: Excluded, push: Sequence[Assignment], end: int) -> tuple[Excluded, bool]:
        """Reject the invalid part of a push before *end*. Also return whether any of the push is accepted."""
        new = [assignment for assignment in push if assignment_id(assignment) not in self._pinned]
        while rest := [assignment for assignment in new if assignment_id(assignment) not in excluded]:
            current = self._attempt(excluded, end)
            if current.is_valid_so_far:
                return excluded, True
            causes = current.reject(rest)
            excluded = {**excluded, **causes}
            if self._attempts_left <= 0:  # These fields accept nothing new, so that the others can still change.
                closed = {top_level_field(key) for key, _ in causes}
                later = (a for event in self._events[end:] if not event.is_expiry for a in event.assignments)
                excluded |= self._first.reject_all(a for a in later if top_level_field(a.key) in closed)
        return excluded, False

    def _retry(self, excluded: Excluded, end: int) -> Excluded:
        """Accept the rejected values before *end* that are valid now, unless they were removed."""
        retried = {id_ for id_, refusal in excluded.items() if refusal and not self._timeline.is_removed(id_, end)}
        has_changed = True
        while has_changed and self._attempts_left > 0:
            has_changed = False
            for event in self._events[:end]:
                ids = {id_ for id_ in map(assignment_id, event.assignments) if id_ in retried and id_ in excluded}
                if ids and not event.is_expiry:
                    others = {id_: refusal for id_, refusal in excluded.items() if id_ not in ids}
                    again = [assignment for assignment in event.assignments if assignment_id(assignment) in ids]
                    excluded, is_used = self._accept(others, again, end)
                    has_changed |= is_used
        return excluded

    def _replay_without_removed(self, excluded: Excluded, position: int) -> Excluded:
        """Replay the timeline through a removal, without the values that it and the removals since then remove."""
        removed: dict[AssignmentId, None] = {}
        gone = {id_ for id_, refusal in excluded.items() if refusal is None}
        tombstones: set[AssignmentId] = set()
        start, cursor = position, position + 1
        while cursor > start:  # Newest first: a removal that was itself rolled back removes nothing.
            cursor -= 1
            ignored = {*excluded, *removed}
            ids = self._timeline.removed_by(cursor, ignored)
            # A rejected rollback has still removed a value if the worker fell back to the one before it.
            ids += [id_ for id_ in self._timeline.removed_by(cursor, removed) if id_ in gone]
            removed |= dict.fromkeys(ids)
            if trimmed := self._timeline.trimmed_by(cursor):
                tombstones |= {assignment_id(a) for a in self._events[cursor].assignments if a.is_unset} - ignored
            start = min([start, *map(self._timeline.position, (*ids, *trimmed))])
        result: Excluded = {**self._excluded_before(start), **removed}
        # A part of an object cannot be left out, so the tombstone that removes it applies from the start.
        pinned, self._pinned = self._pinned, self._pinned | tombstones
        for cursor in range(start, position + 1):
            if not self._events[cursor].is_expiry:
                result = self._accept_push(result, cursor)
        self._pinned = pinned
        return result

    def _is_harmless(self, before: Excluded, after: Excluded, position: int) -> bool:
        """Return whether a replay without the removed values keeps the other values that are in use.

        A rollback may cost a value that had been rejected until the rolled-back push made it valid.
        """
        present, new = self._attempt(before, position), self._attempt(after, position + 1)
        if not new.is_valid_so_far or not set(new.missing) <= set(present.missing):
            return False
        removed = self._timeline.removed_by(position)
        since = min(map(self._timeline.position, removed), default=0) if self._events[position].is_rollback else 0
        return not any(after.get(id_) and self._timeline.position(id_) >= since for id_ in present.in_use())


def _current(assignments: Iterable[Assignment], excluded: Excluded) -> Iterator[Assignment]:
    """Yield the assignments that no later one of their scope replaces. Excluded assignments replace nothing."""
    for _, group in groupby(assignments, key=attrgetter("scope")):
        later = LastWriteIndex()
        for assignment in reversed(list(group)):
            if not later.is_replaced(assignment.key, 0, assignment.for_s > 0):
                yield assignment
            if assignment_id(assignment) not in excluded:
                later.add(assignment.key, 0, assignment.for_s > 0)
