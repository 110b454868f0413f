"""Dict entries such as `quotas.living-room` in a fleet with older versions (PROTOCOL rules K1 and K2).

An entry is an ordinary key below its dict. Older versions see only its encoding, `_entry.quotas._living_2Droom`, which
`quotas` does not supersede. This module writes what makes them agree, and predicts where they still do not.
"""

from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from operator import itemgetter
from typing import Any

from msgspec import UNSET
from msgspec.structs import replace

from tars_settings.protocol.journal import Delta, Journal, as_stored, encode_delta, stored_keys
from tars_settings.protocol.last_write import LastWriteIndex
from tars_settings.protocol.legacy.keys import ENTRY, from_journal_key, is_entry, to_journal_key, to_marker
from tars_settings.protocol.lines import encode_over
from tars_settings.protocol.merge import Assignment, Period, effective, look_up, put
from tars_settings.protocol.names import is_at_or_above, keys_above
from tars_settings.protocol.trust import Writer
from tars_settings.protocol.writing.compaction import StoredDelta


def add_markers(kept: Sequence[StoredDelta], journals: Iterable[Journal]) -> list[StoredDelta]:
    """Return the deltas with a marker for each key that replaces older entries, or older markers, in *journals*."""
    first_epochs: dict[str, int] = {}
    for delta, key in _prefixed_keys(journals):
        for upper in keys_above(key):
            first_epochs[upper] = min(delta.epoch, first_epochs.get(upper, delta.epoch))
    result = []
    for text, parsed in kept:
        if parsed and first_epochs:
            plain = [key for key in parsed.keys if not is_entry(key)]
            needed = {key for key in plain if first_epochs.get(to_marker(key), parsed.epoch + 1) <= parsed.epoch}
            # 0.4.0 applies keys alphabetically, so a marker for `QUOTAS` would remove the entries of its own delta.
            own = {upper for key in parsed.keys if key < ENTRY and is_entry(key) for upper in keys_above(key)}
            if early := needed & own:
                result.append(_tombstones_at(parsed, map(to_marker, early)))
            stored = as_stored(text, parsed)
            if missing := set(map(to_marker, needed - early)).difference(stored.keys):
                text = encode_over(replace(stored, removed=(*stored.removed, *sorted(missing))), text)
        result.append(StoredDelta(text, parsed))
    return result


def keep_covering(kept: Sequence[StoredDelta], replaced: Iterable[Journal]) -> list[StoredDelta]:
    """Return the deltas, plus a tombstone for each entry or marker without which they would not cover *replaced* (J4).

    This mainly concerns writers whose grants do not allow markers.
    """
    prefixed = list(_prefixed_keys(replaced))
    index = LastWriteIndex()
    for text, parsed in kept if prefixed else ():
        if parsed:
            for key in stored_keys(text, parsed):
                index.add(key, parsed.epoch, parsed.for_s > 0)
    missing: dict[int, tuple[Delta, list[str]]] = {}
    for delta, key in sorted(prefixed, key=lambda item: -item[0].epoch):
        if not index.is_replaced(key, delta.epoch, delta.for_s > 0):
            index.add(key, delta.epoch, delta.for_s > 0)
            missing.setdefault(id(delta), (delta, []))[1].append(key)
    added = [_tombstones_at(delta, keys) for delta, keys in missing.values()]
    return sorted([*added, *kept], key=lambda entry: entry.epoch)


def _prefixed_keys(journals: Iterable[Journal]) -> Iterator[tuple[Delta, str]]:
    for journal in journals:
        for text, delta in journal.deltas_by_text.items() if journal.has_entries else ():
            if delta and not journal.has_lone_surrogate_in(text):
                yield from ((delta, key) for key in stored_keys(text, delta) if key.startswith(ENTRY))


def _tombstones_at(delta: Delta, journal_keys: Iterable[str]) -> StoredDelta:
    unset = replace(delta, reason="", values={}, removed=tuple(sorted(journal_keys)), secret=())
    return StoredDelta(encode_delta(unset), unset)


def tombstones(push: Delta, assignments: Iterable[Assignment]) -> list[str]:
    """Return the entries in effect that a push removes. Version 0.4.0 needs them listed where a marker cannot help."""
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
    """Return the tree that an older version computes for one scope: 0.4.0 if it *reads_entries*, else any before it."""
    pushes = [
        (delta.epoch, journal.writer_id, _as_read(as_stored(text, delta)) if reads_entries else as_stored(text, delta))
        for journal in sorted(journals, key=lambda journal: journal.id)
        for text, delta in journal.deltas_by_text.items()
        if delta and journal.is_used and not journal.has_lone_surrogate_in(text)
    ]
    pushes = [push for push in pushes if writers[push[1]].may_set(scope, *push[2].keys)]
    pushes.sort(key=itemgetter(0, 1))
    later, plain, entries = LastWriteIndex(), list[tuple[str, Any]](), list[tuple[str, Any]]()
    newer: dict[str, Any] = {}
    for _, _, delta in reversed(pushes):
        is_temporary = delta.for_s > 0
        is_ended = is_temporary and Period(scope, delta.at, delta.for_s) in ended
        for key in reversed(delta.keys):
            value = delta.values.get(key, UNSET)
            if not (is_ended or key.startswith(ENTRY) or later.is_replaced(to_journal_key(key), 0, is_temporary)):
                if not is_entry(key):
                    plain.append((key, value))
                    newer[key] = value
                elif all(look_up(newer.get(upper), key[len(upper) + 1 :]) is UNSET for upper in keys_above(key)[1:]):
                    entries.append((key, value))
            later.add(to_journal_key(key), 0, is_temporary)
    tree: dict[str, Any] = {}
    for key, value in (*reversed(plain), *reversed(entries)):
        put(tree, key, value)
    return tree


def _as_read(stored: Delta) -> Delta:
    """Decode keys as 0.4.0 does, which accepts only the encoding that it would write."""
    keys = {key: decoded for key in stored.keys if to_journal_key(decoded := from_journal_key(key)) == key}
    values = {keys.get(key, key): value for key, value in stored.values.items()}
    return replace(stored, values=values, removed=tuple(keys.get(key, key) for key in stored.removed))


def may_predate_entries(journal: Journal) -> bool:
    """Return whether a version before 0.4.0 may have signed a journal. Such an operator cannot see entries."""
    return not (journal.knows_entries or any(delta.after for delta in journal.deltas[-1:]))


def has_pushed_entries_as_dict(journal: Journal, key: str) -> bool:
    """Return whether a journal sets the dict at *key* as a whole, with names that would be entries."""
    return any(
        isinstance(inner, dict) and any(is_entry(f"{key}.{name}") for name in inner)
        for delta in journal.deltas
        for upper, value in delta.values.items()
        if is_at_or_above(upper, key)
        for inner in [value if upper == key else look_up(value, key[len(upper) + 1 :])]
    )
