"""The later rollbacks that make the undo of a revision ambiguous.

Suppose that revision 2 sets the dict `quotas`, 3 changes `quotas.a`, and 4 rolls back 2. Revision 4 pushes the earlier
dict, and pushes `quotas.a` again to keep it. The history does not record which of those values were restored and which
were kept. So a revision is not undone on its own if a later undo has changed its keys, and that undo:

- went back further than the revision, as 4 does for 3, or
- had to keep an entry of a dict, which also rules out the undo of an earlier push of that dict.

Rolling pushes back in reverse order does neither. A return to a revision needs no such knowledge, and stays possible.
"""

import math
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from tars_settings.protocol.merge import Assignment
from tars_settings.protocol.names import KeySet, keys_above
from tars_settings.protocol.reasons import rollback_of, rolled_back_since


class Overlap(NamedTuple):
    """A later undo that has changed keys of the revision."""

    epoch: int
    undone: int
    """The revision that the rollback has undone."""


def find_overlap(permanent: Sequence[Assignment], revision: Sequence[Assignment]) -> Overlap | None:
    """Return a later rollback that prevents the undo of a *revision*. *permanent* is oldest first."""
    epoch = revision[0].epoch
    keys = KeySet(it.key for it in revision if not it.for_s)
    widest_undos: dict[str, Overlap] = {}
    for assignment, undone_at in _walk_back(permanent, epoch):
        for upper in keys_above(assignment.key)[1:]:
            undo = widest_undos.get(upper)
            if undo and undo.epoch < undone_at and _is_kept_by(assignment, undo):
                return undo

        rollback = rollback_of(assignment)
        if rollback is None or rollback.undo is None or undone_at < math.inf or not keys.overlaps(assignment.key):
            continue
        if rollback == rollback_of(revision[0]):
            continue  # An operator has only repeated the revision.
        undo = Overlap(assignment.epoch, rollback.undo)
        if undo.undone < epoch:
            return undo
        if assignment.key not in widest_undos or undo.undone < widest_undos[assignment.key].undone:
            widest_undos[assignment.key] = undo
    return None


def _is_kept_by(entry: Assignment, undo: Overlap) -> bool:
    """Return whether an entry was changed between the push of its dict and the *undo* of that push."""
    if not undo.undone < entry.epoch < undo.epoch:
        return False
    # The rollback of a change from that same period only gives the entry its value from the dict again.
    since = rolled_back_since(entry)
    return since is None or since < undo.undone


def _walk_back(permanent: Sequence[Assignment], epoch: int) -> Iterator[tuple[Assignment, float]]:
    """Yield the assignments after a revision, newest first, each with the revision that has undone it, or infinity.

    Omit those that a return to an earlier revision has discarded. A rollback that was itself undone undoes nothing.
    """
    undone_by: dict[tuple[int, str], int] = {}
    returned_to = math.inf
    for assignment in reversed(permanent):
        if assignment.epoch <= epoch:
            return
        if assignment.epoch > returned_to:
            continue
        undone_at = undone_by.get((assignment.epoch, assignment.key), math.inf)
        yield assignment, undone_at
        rollback = rollback_of(assignment)
        if rollback is None or undone_at < math.inf:
            continue
        if rollback.undo is not None:
            undone_by[rollback.undo, assignment.key] = assignment.epoch
        elif rollback.to is not None:
            returned_to = rollback.to
