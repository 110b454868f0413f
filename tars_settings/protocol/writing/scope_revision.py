"""The revision that a reader passes to a later compare-and-swap (PROTOCOL rule W9).

A push is *late* if a push with the same or a higher epoch was made without knowing it, as in a network partition. Its
arrival does not raise the highest epoch, so that epoch alone cannot tell whether a reader has seen it. The revision of
a scope is therefore its highest epoch plus the number of late pushes. The next push lists them, and they stop counting.
"""

from collections.abc import Collection
from itertools import groupby
from operator import attrgetter

from msgspec.structs import replace

from tars_settings.protocol.journal import Delta, Journal
from tars_settings.protocol.twins import Twins
from tars_settings.protocol.writing.epochs import last_epoch
from tars_settings.protocol.writing.journal_writer import REVISION_KEY

MAX_MERGED = 64
"""The maximum number of epochs in `Delta.merged`. If the list is full, all lower epochs count as merged too."""


def current_revision(journals: Collection[Journal]) -> int:
    """Return the revision of a scope, or 0 if nothing was pushed to it."""
    highest = last_epoch(journals)
    return highest + len(_late_epochs(_list_pushes(journals, highest)))


def epoch_of(journals: Collection[Journal], revision: int) -> int:
    """Return the scope's highest epoch at the time when it had this *revision*.

    For example, one late push raises the revision from 9 to 10, and the result for 10 is then 9. A number that never
    was the scope's revision is returned unchanged.
    """
    pushes = _list_pushes(journals, revision)
    if not pushes:
        return revision
    highest = pushes[0].epoch
    was_revision = revision <= highest + len(_late_epochs(pushes))
    return highest if was_revision else revision


def unseen_epochs(journals: Collection[Journal], revision: int) -> set[int]:
    """Return the epochs of the pushes that a reader of *revision* may not have seen."""
    pushes = _list_pushes(journals, revision)
    late = _late_epochs(pushes)
    # Each late (out-of-order) push adds 1 to the revision, so *revision* tells how many of them the reader has seen,
    # but not which. If the reader has missed any, count them all as unseen.
    has_all = not late or revision >= pushes[0].epoch + len(late)
    newer = {delta.epoch for journal in journals for delta in journal.deltas if delta.epoch > revision}
    return newer if has_all else newer.union(late)


def place_after(journals: Collection[Journal], delta: Delta) -> Delta:
    """Return a copy of *delta* whose epoch exceeds the scope's revision.

    Its fields `after` and `merged` record which pushes its writer has seen.
    """
    highest = last_epoch(journals)
    pushes = _list_pushes(journals, highest)
    epoch = max(delta.epoch, highest + len(_late_epochs(pushes)) + 1)
    # `merged` tells readers which out-of-order pushes this writer has seen. Repeat those that earlier deltas have
    # listed, because compaction may drop the earlier deltas.
    merged = sorted(set(_skipped_epochs(pushes)))[-MAX_MERGED:]
    return replace(delta, epoch=epoch, after=highest if highest < epoch - 1 else 0, merged=tuple(merged))


def parent_epoch(delta: Delta) -> int:
    """Return the highest epoch that the writer of a delta knew."""
    return delta.after or delta.epoch - 1


def _list_pushes(journals: Collection[Journal], until: int) -> list[Delta]:
    """Return one delta for each push up to an epoch, newest first."""
    twins = Twins(journals)
    pushes: dict[tuple[int, str, int], Delta] = {}
    for journal in journals:
        for delta in journal.deltas:
            if delta.epoch <= until and REVISION_KEY not in delta.keys:
                pushes[delta.epoch, journal.writer_id, twins.number(journal.writer_id, delta)] = delta
    return [pushes[place] for place in sorted(pushes, reverse=True)]


def _skipped_epochs(pushes: list[Delta]) -> list[int]:
    """Return the epoch of each push that another one, with the same or a higher epoch, did not know."""
    skipped: list[int] = []
    known_to_all = pushes[0].epoch if pushes else 0
    for epoch, group in groupby(pushes, attrgetter("epoch")):
        parents = [parent_epoch(delta) for delta in group]
        if epoch > known_to_all or len(parents) > 1:
            skipped += [epoch] * len(parents)
        known_to_all = min(known_to_all, *parents)
    return skipped


def _late_epochs(pushes: list[Delta]) -> list[int]:
    """Return the skipped epochs that no push has listed as merged."""
    merged = {epoch for delta in pushes for epoch in delta.merged}
    floor = max((min(delta.merged) for delta in pushes if len(delta.merged) >= MAX_MERGED), default=0)
    return [epoch for epoch in _skipped_epochs(pushes) if epoch > floor and epoch not in merged]
