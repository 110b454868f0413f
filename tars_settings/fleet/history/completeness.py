"""Deciding whether this host knows every value that was in effect in a scope at a past revision.

Compaction drops superseded pushes, and superseded parts of pushes, up to a journal's `complete_since`. A writer's
values at a revision are known if one of its journals covers that revision, or if one covers an earlier revision and
each of the writer's pushes since then is known in full.

When a writer loses grants, another writer takes over its pushes (X1), and may compact them at once. Past journals from
before that takeover lack those pushes too, so they do not count as covering any revision.
"""

import math
from bisect import bisect_right
from collections.abc import Sequence
from itertools import accumulate
from operator import attrgetter

from tars_settings.fleet.history.past_pushes import find_gaps
from tars_settings.protocol.journal import Journal, without_repeats
from tars_settings.protocol.store import JournalStore


class Completeness:
    """The revisions of a scope that can be reconstructed from a store and from the *past* journals.

    *takeover_version* is a trust version after the scope's last takeover, or 0 if there was none.
    """

    def __init__(self, store: JournalStore, scope: str, past: Sequence[Journal], takeover_version: int) -> None:
        self._has_gaps = takeover_version > 0 or bool(find_gaps(store, scope, past))
        past = [journal for journal in past if journal.trust_version >= takeover_version]
        self._writers = []
        for journal in store.journals(scope):
            own_past = [other for other in past if other.writer_id == journal.writer_id]
            self._writers.append(_Writer(journal, own_past))

    def is_complete_at(self, epoch: int) -> bool:
        """Return whether every value that was in effect at a revision is known."""
        for writer in self._writers:
            covered_until = writer.covered_until(epoch)
            if covered_until >= epoch:
                continue
            if self._has_gaps or writer.has_partial_push(after=covered_until, until=epoch):
                return False
        return True


class _Writer:
    """One current journal, and the past journals of its writer."""

    def __init__(self, current: Journal, past: Sequence[Journal]) -> None:
        self._complete_since = current.complete_since
        journals = sorted([*past, current], key=attrgetter("complete_since"))
        self._starts = [journal.complete_since for journal in journals]
        self._ends = list(accumulate((journal.last_epoch for journal in journals), max))
        whole: set[int] = set()
        partial: set[int] = set()
        # A delta can be in several journals, and compaction may have cut parts from the later copies. `without_repeats`
        # keeps the last copy in the list, so reverse the list to keep the most complete copy.
        for journal in without_repeats(journals[::-1]):
            for delta in journal.deltas:
                if delta.epoch > journal.complete_since:
                    whole.add(delta.epoch)
                else:
                    partial.add(delta.epoch)
        self._partial = sorted(partial - whole)

    def covered_until(self, epoch: int) -> float:
        """Return the last revision of the journals that have dropped nothing that was in effect at *epoch*, or 0."""
        if self._complete_since <= epoch:
            return math.inf
        count = bisect_right(self._starts, epoch)
        return self._ends[count - 1] if count else 0

    def has_partial_push(self, *, after: float, until: int) -> bool:
        """Return whether a push in a range of revisions is known only from journals that may have dropped a part."""
        return bisect_right(self._partial, after) < bisect_right(self._partial, until)
