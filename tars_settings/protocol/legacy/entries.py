"""Dict entries such as `quotas.living-room` in a fleet with older versions (PROTOCOL rules K1 and K2).

An entry is an ordinary key below its dict. Older versions see only its encoding, `_entry.quotas._living_2Droom`, which
`quotas` does not supersede. This module writes what makes them agree, and predicts where they still do not.
"""

from collections import defaultdict
from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from operator import attrgetter
from typing import Any, NamedTuple

from msgspec import UNSET
from msgspec.structs import replace

from tars_settings.protocol.journal import Delta, Journal, as_stored, encode_delta, stored_keys
from tars_settings.protocol.last_write import LastWriteIndex
from tars_settings.protocol.legacy.entry_encoding import ENTRY, from_journal_key, is_entry, to_journal_key, to_marker
from tars_settings.protocol.merge import Assignment, Period, effective, look_up, put
from tars_settings.protocol.names import is_at_or_above, keys_above
from tars_settings.protocol.signed_lines import encode_over
from tars_settings.protocol.trust import Writer
from tars_settings.protocol.writing.compaction import StoredDelta


class _PrefixedKey(NamedTuple):
    """An entry or a marker as it is stored, and the delta that contains it."""

    delta: Delta
    key: str


class _OldPush(NamedTuple):
    """A delta with the keys that an older version reads in it."""

    delta: Delta
    writer_id: str


def add_markers(kept: Sequence[StoredDelta], journals: Iterable[Journal]) -> list[StoredDelta]:
    """Return the deltas with a marker for each key that replaces older entries, or older markers, in *journals*."""
    first_epochs: dict[str, int] = {}
    for delta, key in _prefixed_keys(journals):
        for upper in keys_above(key):
            first_epochs[upper] = min(delta.epoch, first_epochs.get(upper, delta.epoch))
    if not first_epochs:
        return list(kept)
    result: list[StoredDelta] = []
    for entry in kept:
        result += _with_markers(entry, first_epochs)
    return result


def _with_markers(entry: StoredDelta, first_epochs: Mapping[str, int]) -> list[StoredDelta]:
    """Return a delta with the markers that it needs, preceded by a delta for those that must apply before it.

    *first_epochs* holds the lowest epoch at which an entry or a marker was stored at or below each encoded key.
    """
    text, delta = entry
    if delta is None:
        return [entry]
    needs_marker: set[str] = set()
    above_early_entries: set[str] = set()
    for key in delta.keys:
        if not is_entry(key):
            first_epoch = first_epochs.get(to_marker(key))
            if first_epoch is not None and first_epoch <= delta.epoch:
                needs_marker.add(key)
        elif key < ENTRY:
            # Version 0.4.0 applies a delta's keys alphabetically. It would set an entry of `QUOTAS` first, and then
            # delete it again at `_entry.QUOTAS`, the marker that clears the dict. So the marker needs an earlier delta.
            above_early_entries.update(keys_above(key))

    result = []
    needs_early_marker = needs_marker & above_early_entries
    if needs_early_marker:
        result.append(_tombstones_at(delta, map(to_marker, needs_early_marker)))
    stored = as_stored(text, delta)
    markers = {to_marker(key) for key in needs_marker - needs_early_marker}
    missing = sorted(markers.difference(stored.keys))
    if missing:
        text = encode_over(replace(stored, removed=(*stored.removed, *missing)), text)
    result.append(StoredDelta(text, delta))
    return result


def keep_covering(kept: Sequence[StoredDelta], replaced: Iterable[Journal]) -> list[StoredDelta]:
    """Return the deltas, plus a tombstone for each entry or marker without which they would not cover *replaced* (J4).

    This mainly concerns writers whose grants do not allow markers.
    """
    prefixed = sorted(_prefixed_keys(replaced), key=attrgetter("delta.epoch"), reverse=True)
    if not prefixed:
        return sorted(kept, key=attrgetter("epoch"))
    index = LastWriteIndex()
    for text, parsed in kept:
        if parsed:
            for key in stored_keys(text, parsed):
                index.add(key, parsed.epoch, parsed.for_s > 0)

    uncovered: list[_PrefixedKey] = []
    for delta, key in prefixed:
        if not index.is_replaced(key, delta.epoch, delta.for_s > 0):
            index.add(key, delta.epoch, delta.for_s > 0)
            uncovered.append(_PrefixedKey(delta, key))
    # Group the uncovered keys by delta. A delta is not hashable, so its `id` serves as the dict key.
    deltas = {id(delta): delta for delta, _ in uncovered}
    keys_by_delta = defaultdict[int, list[str]](list)
    for delta, key in uncovered:
        keys_by_delta[id(delta)].append(key)
    added = [_tombstones_at(deltas[identity], keys) for identity, keys in keys_by_delta.items()]
    return sorted([*added, *kept], key=attrgetter("epoch"))


def _prefixed_keys(journals: Iterable[Journal]) -> Iterator[_PrefixedKey]:
    for journal in journals:
        if not journal.has_entries:
            continue
        for text, delta in journal.deltas_by_text.items():
            if delta is None or journal.has_lone_surrogate_in(text):
                continue
            for key in stored_keys(text, delta):
                if key.startswith(ENTRY):
                    yield _PrefixedKey(delta, key)


def _tombstones_at(delta: Delta, journal_keys: Iterable[str]) -> StoredDelta:
    unset = replace(delta, reason="", values={}, removed=tuple(sorted(journal_keys)), secret=())
    return StoredDelta(encode_delta(unset), unset)


def tombstones(push: Delta, assignments: Iterable[Assignment]) -> list[str]:
    """Return the keys of the dict entries that a push removes by replacing their dict.

    If the push is temporary or cannot have markers, version 0.4.0 removes only the entries that it unsets by name.
    """
    entries = {a.key for a in effective(assignments) if is_entry(a.key) and not a.is_unset}
    return sorted(key for key in entries.difference(push.keys) if push.omits(key))


def values_of_old_worker(
    scope: str,
    journals: Iterable[Journal],
    writers: Mapping[str, Writer],
    ended: Container[Period],
    *,
    reads_entries: bool,
) -> dict[str, Any]:
    """Return the nested values that an older version computes for one scope.

    That version is 0.4.0 if *reads_entries* is true, and otherwise any earlier one.
    """
    pushes = _read_as_old_worker(scope, journals, writers, reads_entries=reads_entries)
    later = LastWriteIndex()
    # `plain` and `entries` hold the assignments in effect, newest first. They are lists, not dicts, because a key can
    # be in effect twice: with a temporary value, and with a permanent one.
    plain: list[tuple[str, Any]] = []
    entries: list[tuple[str, Any]] = []
    newer_plain_values: dict[str, Any] = {}
    for delta, _ in reversed(pushes):
        is_temporary = delta.for_s > 0
        is_ended = is_temporary and Period(scope, delta.at, delta.for_s) in ended
        for key in reversed(delta.keys):
            journal_key = to_journal_key(key)
            is_replaced = later.is_replaced(journal_key, 0, is_temporary)
            later.add(journal_key, 0, is_temporary)
            # A key that still starts with `_entry.` is one that the old version cannot decode, so it sets nothing.
            if is_ended or is_replaced or key.startswith(ENTRY):
                continue
            value = delta.values.get(key, UNSET)
            if not is_entry(key):
                plain.append((key, value))
                newer_plain_values[key] = value
            elif not _is_in_a_dict(key, newer_plain_values):
                entries.append((key, value))

    tree: dict[str, Any] = {}
    for key, value in (*reversed(plain), *reversed(entries)):
        put(tree, key, value)
    return tree


def _read_as_old_worker(
    scope: str, journals: Iterable[Journal], writers: Mapping[str, Writer], *, reads_entries: bool
) -> list[_OldPush]:
    """Return the authorized pushes as an older version reads them, oldest first."""
    pushes = []
    for journal in sorted(journals, key=attrgetter("id")):
        if not journal.is_used:
            continue
        for text, parsed in journal.deltas_by_text.items():
            if parsed is None or journal.has_lone_surrogate_in(text):
                continue
            stored = as_stored(text, parsed)
            delta = _as_read(stored) if reads_entries else stored
            if writers[journal.writer_id].may_set(scope, *delta.keys):
                pushes.append(_OldPush(delta, journal.writer_id))
    return sorted(pushes, key=attrgetter("delta.epoch", "writer_id"))


def _is_in_a_dict(entry: str, values: Mapping[str, Any]) -> bool:
    """Return whether the value of a key above an entry contains that entry."""
    for upper in keys_above(entry)[1:]:
        key_below = entry[len(upper) + 1 :]
        if look_up(values.get(upper), key_below) is not UNSET:
            return True
    return False


def _as_read(stored: Delta) -> Delta:
    """Decode keys as version 0.4.0 does: a key stays encoded unless 0.4.0 would have encoded it the same way."""
    keys = {}
    for key in stored.keys:
        decoded = from_journal_key(key)
        if to_journal_key(decoded) == key:
            keys[key] = decoded
    values = {keys.get(key, key): value for key, value in stored.values.items()}
    return replace(stored, values=values, removed=tuple(keys.get(key, key) for key in stored.removed))


def may_predate_entries(journal: Journal) -> bool:
    """Return whether a version before 0.4.0 may have signed a journal. Such an operator cannot see entries."""
    return not (journal.knows_entries or any(delta.after for delta in journal.deltas[-1:]))


def has_pushed_entries_as_dict(journal: Journal, key: str) -> bool:
    """Return whether a journal sets the dict at *key* as a whole, with names that would be entries."""
    for delta in journal.deltas:
        for upper, value in delta.values.items():
            if not is_at_or_above(upper, key):
                continue
            inner = value if upper == key else look_up(value, key[len(upper) + 1 :])
            if isinstance(inner, dict) and any(is_entry(f"{key}.{name}") for name in inner):
                return True
    return False
