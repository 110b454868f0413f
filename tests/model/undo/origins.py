"""Where each value of a scope came from, and so what a rollback must do. Written from the manual.

Undoing a revision gives each key whose value still comes from that revision its earlier value, and changes no other
key. A dict has a key of its own beside those of its entries, whose value says whether the dict was pushed as a whole.
"""

import math
from dataclasses import dataclass, field, replace
from typing import Any, NamedTuple

from tests.model.reference import UNSET, Entry, is_under, look_up

UNPUBLISHED = -1
"""The number of a revision that is only planned."""


class Origin(NamedTuple):
    """The permanent value of a key."""

    value: Any = UNSET
    revisions: frozenset[int] = frozenset()
    """The push that set the value, and the revisions that have since repeated or restored it."""
    entry: Entry | None = None
    """The part of a push that set the value. None after a rollback."""


class Override(NamedTuple):
    revision: int
    entry: Entry


class Revision(NamedTuple):
    number: int
    keys: list[tuple[str, ...]]
    before: dict[tuple[str, ...], Origin]
    after: dict[tuple[str, ...], Origin]
    undone: int | None = None
    """The revision that this one has undone."""
    returned_to: int | None = None
    is_temporary: bool = False

    @property
    def is_rollback(self):
        return self.undone is not None or self.returned_to is not None


@dataclass(frozen=True)
class Ledger:
    """One scope. Immutable: each operation returns the ledger that it leads to."""

    origins: dict[tuple[str, ...], Origin]
    overrides: dict[tuple[str, ...], list[Override]]
    """The temporary values that cover each key, oldest first."""
    revisions: dict[int, Revision] = field(default_factory=dict)
    now: int = 0

    @classmethod
    def empty(cls, keys):
        return cls(dict.fromkeys(keys, Origin()), {key: [] for key in keys})

    def value(self, key):
        """Return the value in effect, which may be temporary."""
        for override in reversed(self.overrides[key]):
            if override.entry.expires > self.now:
                return _value_at(override.entry, key)
        return self.origins[key].value

    def keys_under(self, *roots):
        return [key for key in self.origins if is_under(key, *roots)]

    def keys_from(self, number):
        """Return the keys whose permanent values come from a revision."""
        return [key for key, origin in self.origins.items() if number in origin.revisions]

    def wait(self, seconds):
        return replace(self, now=self.now + seconds)

    def push(self, number, entries):
        if any(entry.expires < math.inf for entry in entries):
            return self._override(number, entries)
        origins = {}
        for entry in sorted(entries, key=lambda entry: entry.key):
            current = self.origins[entry.key]
            repeated = current.revisions if current.entry == entry else frozenset()
            for key in self.keys_under(entry.key):
                origins[key] = Origin(_value_at(entry, key), repeated | {number}, entry)
        return self._write(number, origins, [entry.key for entry in entries])

    def undo(self, number, undone):
        if overrides := self._find_overrides(undone):
            return self._override(number, [entry._replace(expires=0) for entry in overrides], undone=undone)
        latest = self.revisions[max(self.revisions)]
        if latest.undone == undone:  # An operator has repeated the command.
            origins = {key: _restored(self.origins[key], number) for key in self.keys_from(latest.number)}
        else:
            origins = {key: _restored(self.earlier(key, undone), number) for key in self.keys_from(undone)}
        return self._write(number, origins, list(origins), undone=undone)

    def earlier(self, key, number):
        """Return what a key had before a revision. A value from a dict that was rolled back since does not return."""
        origin = self.revisions[number].before[key]
        dicts = [key[:length] for length in range(1, len(key))]
        for rollback in self.revisions.values():
            has_undone_origin = rollback.number > number and rollback.undone in origin.revisions
            if has_undone_origin and any(self._is_rolled_back(upper, rollback) for upper in dicts):
                return self.earlier(key, rollback.undone)
        return origin

    def _is_rolled_back(self, key, rollback):
        """Return whether a rollback has taken a key's value away, and that still stands."""
        return rollback.undone in rollback.before[key].revisions and rollback.number in self.origins[key].revisions

    def is_overlapped(self, number):
        """Return whether a later undo has changed a revision's keys from further back, or around a kept entry."""
        keys = set(self.keys_under(*self.revisions[number].keys))
        for rollback in self.revisions.values():
            if rollback.number <= number or not rollback.undone or rollback.is_temporary:
                continue
            pushed = self.keys_under(*rollback.keys)
            has_kept_an_entry = any(rollback.number not in rollback.after[key].revisions for key in pushed)
            if keys.intersection(pushed) and (rollback.undone < number or has_kept_an_entry):
                return True
        return False

    def return_to(self, number, target):
        later = [revision for revision in self.revisions.values() if revision.number > target]
        keys = [key for revision in later for key in revision.keys]
        earlier = self.revisions[target].after if target else dict.fromkeys(self.origins, Origin())
        origins = {key: _restored(earlier[key], number) for key in self.keys_under(*keys)}
        return self._write(number, origins, keys, returned_to=target)

    def _find_overrides(self, number):
        """Return the entries of a temporary push that have been neither replaced nor ended."""
        entries = []
        for key, overrides in self.overrides.items():
            for revision, entry in overrides:
                if revision == number and entry.key == key and entry.expires > self.now:
                    entries.append(entry)
        return entries

    def _override(self, number, entries, undone=None):
        """A temporary value replaces the temporary values at and below its key."""
        overrides = dict(self.overrides)
        for entry in entries:
            for key in self.keys_under(entry.key):
                kept = [older for older in overrides[key] if not is_under(older.entry.key, entry.key)]
                overrides[key] = [*kept, Override(number, entry)]
        keys = [entry.key for entry in entries]
        revision = Revision(number, keys, self.origins, self.origins, undone, is_temporary=True)
        return replace(self, overrides=overrides, revisions=self.revisions | {number: revision})

    def _write(self, number, origins, keys, undone=None, returned_to=None):
        """A permanent value ends the temporary values at and below its key."""
        # The rollback of a dict pushes its later entries again.
        repeated = {key: self.origins[key]._replace(entry=None) for key in self.keys_under(*keys)}
        after = self.origins | repeated | origins
        overrides = self.overrides | {key: [] for key in self.keys_under(*keys)}
        revision = Revision(number, keys, self.origins, after, undone, returned_to)
        return Ledger(after, overrides, self.revisions | {number: revision}, self.now)


def _value_at(entry, key):
    return look_up(entry.value, key[len(entry.key) :])


def _restored(origin, number):
    return Origin(origin.value, origin.revisions | {number})
