"""What a fleet's values mean, written from the manual. This module imports nothing from the package.

A key is a tuple of names. Every pushed number is unique, so a number that a worker holds identifies its push.
"""

import math
from dataclasses import dataclass, field
from typing import Any, NamedTuple

UNSET = object()


class Whole(dict):
    """An object that was pushed as a whole. It replaces the default of a dict."""

    def __repr__(self):
        return f"Whole({super().__repr__()})"


class Items(list):
    """A list. It is one value, which can be in a set like any other leaf."""

    def __hash__(self):
        return len(self)


class AmbiguousError(Exception):
    """Fields of several members of a union were pushed without a tag. The manual does not say which one results."""


class Entry(NamedTuple):
    key: tuple[str, ...]
    value: Any
    expires: float = math.inf
    is_restored: bool = False
    """A rollback made it. Such an unset removes only what was rolled back."""


class Push(NamedTuple):
    revision: int
    entries: list[Entry]
    before: list[Entry]
    is_rollback: bool = False
    undone: int | None = None
    """The revision of the permanent push that this one has undone."""


def is_under(key, *roots):
    return any(key[: len(root)] == root for root in roots)


def overlaps(key, *others):
    return any(is_under(key, other) or is_under(other, key) for other in others)


def flatten(value, key=()):
    """Return the leaves of nested dicts by key."""
    if not isinstance(value, dict):
        return {key: value}
    return {path: leaf for name, inner in value.items() for path, leaf in flatten(inner, (*key, name)).items()}


def look_up(tree, key):
    for name in key:
        tree = tree.get(name, UNSET) if isinstance(tree, dict) else UNSET
    return tree


def has_all_names(tree, other):
    """Return whether a tree has every name of another one, wherever both have a dict."""
    if not (isinstance(tree, dict) and isinstance(other, dict)):
        return True
    return all(name in tree and has_all_names(tree[name], inner) for name, inner in other.items())


def overlay(lower, upper):
    if not (isinstance(lower, dict) and isinstance(upper, dict)):
        return upper
    kind = Whole if Whole in (type(lower), type(upper)) else dict
    return kind(lower | {name: overlay(lower.get(name), value) for name, value in upper.items()})


def rename(value, names):
    """Return a value in which the keys of dicts are replaced by their entries in *names*, at any depth."""
    if isinstance(value, list):
        return type(value)(rename(item, names) for item in value)
    if isinstance(value, dict):
        return type(value)({names.get(name, name): rename(inner, names) for name, inner in value.items()})
    return value


def _whole(value):
    return Whole({name: _whole(inner) for name, inner in value.items()}) if isinstance(value, dict) else value


def _put(tree, key, value):
    if not key:
        return _whole(value)
    if not isinstance(tree, dict):
        return tree if value is UNSET else _put({}, key, value)
    inner = _put(tree.get(key[0], UNSET), key[1:], value)
    return type(tree)({name: it for name, it in (tree | {key[0]: inner}).items() if it is not UNSET})


def effective(log, now):
    """A later entry replaces those at and below its key, except that a temporary one spares permanent ones."""
    return [
        entry
        for position, entry in enumerate(log)
        if entry.expires > now
        if not any(
            is_under(entry.key, later.key) and (later.expires == math.inf or entry.expires < math.inf)
            for later in log[position + 1 :]
        )
    ]


def to_tree(entries):
    tree = {}
    for entry in entries:
        tree = _put(tree, entry.key, entry.value)
    return tree


@dataclass
class Scope:
    log: list[Entry] = field(default_factory=list)
    """Everything that was pushed and not rolled back, oldest first."""
    pushes: list[Push] = field(default_factory=list)

    def push(self, revision, entries):
        self.pushes.append(Push(revision, entries, self.log))
        self.log = [*self.log, *sorted(entries, key=lambda entry: entry.key)]

    def undo(self, revision, push):
        if push.entries[0].expires == math.inf:
            self._restore(revision, push.before, {entry.key for entry in push.entries}, undone=push.revision)
        else:
            cancelled = [entry._replace(expires=0) for entry in push.entries]
            self.pushes.append(Push(revision, cancelled, self.log, is_rollback=True))
            self.log = [*(entry for entry in self.log if entry not in push.entries), *cancelled]

    def return_to(self, revision, push):
        later = self.pushes[self.pushes.index(push) + 1 :]
        self._restore(revision, later[0].before, {entry.key for other in later for entry in other.entries})

    def pushes_after(self, push):
        """Return the later pushes, without each one that was undone in its turn, and without its rollback."""
        later = []
        for other in self.pushes[self.pushes.index(push) + 1 :]:
            if later and other.undone == later[-1].revision and push.entries[0].expires == math.inf:
                later.pop()
            else:
                later.append(other)
        return later

    def _restore(self, revision, log, keys, undone=None):
        roots = [key for key in keys if not is_under(key, *keys - {key})]
        permanent = effective([entry for entry in log if entry.expires == math.inf], 0)
        inside = [entry for entry in permanent if is_under(entry.key, *roots) and entry.key not in roots]
        outside = to_tree(entry for entry in permanent if entry not in inside)
        entries = [*(Entry(root, look_up(outside, root), is_restored=True) for root in roots)]
        entries += [entry._replace() for entry in inside]  # Copies, because entries are told apart by identity.
        self.pushes.append(Push(revision, entries, self.log, is_rollback=True, undone=undone))
        # The earlier entries keep their order, which decides what an unset among them has removed.
        earlier = [entry for entry in log if is_under(entry.key, *roots) or any(entry is it for it in self.log)]
        later = [entry for entry in self.log if not (is_under(entry.key, *roots) or any(entry is it for it in log))]
        self.log = [*earlier, *later, *entries]

    def tree(self, now):
        """While it lasts, a temporary unset has the same effect as a permanent one."""
        entries = effective(self.log, now)
        as_permanent = [entry._replace(expires=math.inf) if entry.value is UNSET else entry for entry in entries]
        return to_tree(effective(as_permanent, now))

    def live_values(self, now):
        """Return the values that were not unset, rolled back or expired. Replaced ones remain as fallbacks."""
        unsets = [(n, it.key) for n, it in enumerate(self.log) if it == Entry(it.key, UNSET)]
        return {
            value
            for position, entry in enumerate(self.log)
            if entry.expires > now
            for key, value in flatten(entry.value, entry.key).items()
            if not is_under(key, *(unset for n, unset in unsets if n > position))
        }
