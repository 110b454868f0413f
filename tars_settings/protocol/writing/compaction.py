"""Journal compaction: dropping superseded assignments without losing a value (PROTOCOL rules W2 and W3)."""

from collections.abc import Collection, Container, Iterable, Iterator, Sequence
from itertools import chain
from typing import NamedTuple

from msgspec.structs import replace

from tars_settings.protocol.entry_order import encode_places, parse_places
from tars_settings.protocol.journal import Delta, encode_delta, parse_epoch
from tars_settings.protocol.last_write import LastWriteIndex
from tars_settings.protocol.names import KeySet, keys_above
from tars_settings.protocol.reasons import ABSENT

COMPLETE_DELTAS = 10
"""The number of recent deltas that compaction leaves intact, so that they can be rolled back (W2)."""

EpochAndKey = tuple[int, str]


class StoredDelta(NamedTuple):
    """A delta with its original JSON, which may contain fields that this version does not know."""

    text: bytes
    delta: Delta | None
    """None if this version cannot interpret the delta. Compaction leaves such an entry untouched."""

    @property
    def epoch(self) -> int:
        """The epoch of the delta, even if the delta cannot be interpreted."""
        return self.delta.epoch if self.delta else parse_epoch(self.text)


def compact(
    entries: Sequence[StoredDelta],
    number_complete: int,
    complete_since: int,
    ungranted: Collection[EpochAndKey],
    refusals: Collection[EpochAndKey],
) -> Iterator[tuple[list[StoredDelta], int]]:
    """Yield increasingly compact versions of a journal, each with the epoch since which its history is complete.

    The first version keeps the latest deltas intact, and the values that workers fall back to after a rejection. The
    last keeps only the latest value of each key, and only the final delta's reason and purpose (W7).
    """
    rejected = {*ungranted, *rejected_assignments((entry.delta for entry in entries if entry.delta), refusals)}
    for number in range(number_complete, -1, -1):
        yield prune(entries, number, complete_since, rejected)
    kept, since = prune(entries, 0, complete_since, ungranted)
    yield kept, since
    yield [*map(_without_reason, kept[:-1]), *kept[-1:]], since
    if any(delta and (delta.rollback or delta.rollout) for _, delta in kept[:-1]):
        yield [*map(_without_purpose, kept[:-1]), *kept[-1:]], since


def prune(
    entries: Sequence[StoredDelta], number_complete: int, complete_since: int, rejected: Collection[EpochAndKey]
) -> tuple[list[StoredDelta], int]:
    """Drop superseded assignments from all but the latest *number_complete* deltas.

    Returns the remaining entries and the epoch since which the history is complete. Nothing else may be dropped,
    because any stale replica would resurrect it. A *rejected* assignment does not supersede an accepted one, which
    workers still use.
    """
    number_old = max(0, len(entries) - number_complete)
    old_entries = entries[:number_old]
    superseded_keys = _find_superseded_keys(old_entries, rejected)

    kept: list[StoredDelta] = []
    last_old_epoch = 0
    for entry, superseded in zip(old_entries, superseded_keys, strict=True):
        delta = entry.delta
        if delta is None:
            kept.append(entry)
            continue
        last_old_epoch = delta.epoch
        dropped = set(superseded)
        # Drop redundant unsets, such as `audio.gain` in a delta that also unsets `audio`. Rule W2 allows that only in a
        # permanent delta.
        if not delta.for_s:
            dropped.update(set(delta.keys).difference(delta.essential_keys))
        if dropped.issuperset(delta.keys):
            continue
        kept.append(without_keys(entry, dropped) if dropped else entry)

    # The history is now incomplete up to `last_old_epoch`, because past states need the values that were dropped.
    # Dropping only a redundant unset loses no history.
    if any(superseded_keys):
        complete_since = max(complete_since, last_old_epoch)
    return [*kept, *entries[number_old:]], complete_since


def _find_superseded_keys(entries: Sequence[StoredDelta], rejected: Collection[EpochAndKey]) -> list[set[str]]:
    """Return, for each entry, the keys that a later one supersedes. See `prune` for *rejected*."""
    everything = LastWriteIndex()
    accepted = LastWriteIndex()
    for position, (_, delta) in enumerate(entries):
        if delta is None:
            continue
        for key in delta.keys:
            everything.add(key, position, is_temporary=delta.for_s > 0)
            if (delta.epoch, key) not in rejected:
                accepted.add(key, position, is_temporary=delta.for_s > 0)

    result: list[set[str]] = []
    for position, (_, delta) in enumerate(entries):
        superseded = set()
        if delta is not None:
            for key in delta.keys:
                writes = everything if (delta.epoch, key) in rejected else accepted
                if writes.is_replaced(key, since=position + 1, is_temporary=delta.for_s > 0):
                    superseded.add(key)
        result.append(superseded)
    return result


def rejected_assignments(deltas: Iterable[Delta], refusals: Collection[EpochAndKey]) -> set[EpochAndKey]:
    """Return the assignments that workers reject. A rejection without a key covers the whole push."""
    keys_by_epoch: dict[int, set[str]] = {}
    for epoch, key in refusals:
        keys_by_epoch.setdefault(epoch, set()).add(key)
    refused = {epoch: KeySet(keys) for epoch, keys in keys_by_epoch.items()}

    rejected: set[EpochAndKey] = set()
    for delta in deltas:
        if delta.epoch not in refused:
            continue
        is_whole_push = "" in keys_by_epoch[delta.epoch]
        for key in delta.keys:
            if is_whole_push or refused[delta.epoch].overlaps(key):
                rejected.add((delta.epoch, key))
    return rejected


def _without_reason(entry: StoredDelta) -> StoredDelta:
    return _replace(entry, replace(entry.delta, reason="")) if entry.delta else entry


def _without_purpose(entry: StoredDelta) -> StoredDelta:
    return _replace(entry, replace(entry.delta, reason="", rollback=ABSENT, rollout=ABSENT)) if entry.delta else entry


def without_keys(entry: StoredDelta, superseded: Container[str]) -> StoredDelta:
    """Return a delta without the assignments to these keys, and without the places that only they need."""
    assert entry.delta
    values = {key: value for key, value in entry.delta.values.items() if key not in superseded}
    removed = tuple(key for key in entry.delta.removed if key not in superseded)
    rest = replace(entry.delta, values=values, removed=removed)
    if places := parse_places(rest.places):
        needed = set(chain.from_iterable(map(keys_above, rest.keys)))
        rest = replace(rest, places=encode_places({key: place for key, place in places.items() if key in needed}))
    return _replace(entry, rest)


def _replace(entry: StoredDelta, delta: Delta) -> StoredDelta:
    return StoredDelta(encode_delta(delta, entry.text), delta)
