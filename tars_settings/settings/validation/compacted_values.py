"""Values in use that compaction has dropped from the journal.

An operator keeps a superseded value only while it sees a worker reject the later one. It cannot see every rejection: a
status lists a limited number, and only the latest for each key. Without the value, an unrelated push would reset the
setting to its default.
"""

from collections.abc import Sequence

from tars_settings.protocol.merge import Assignment
from tars_settings.protocol.names import keys_above
from tars_settings.settings.validation.attempt import assignment_id


def with_fallbacks(
    assignments: Sequence[Assignment], in_use: Sequence[Assignment], seen: Sequence[Assignment]
) -> Sequence[Assignment]:
    """Return *assignments* plus those *in use* that were dropped in favour of a value that the worker has rejected.

    *seen* are the assignments that the worker had received when it chose those in use. A value that outlasted a later
    one that the worker had seen is the fallback for that one. A value that has gone for another reason, such as a
    revocation, stays gone.
    """
    present = set(map(assignment_id, assignments))
    dropped = [assignment for assignment in in_use if assignment_id(assignment) not in present and not assignment.for_s]
    if not dropped:
        return assignments
    seen_epochs = _seen_epochs(assignments, seen)
    fallbacks = []
    for old in dropped:
        outlasted = max(seen_epochs.get((old.scope, old.writer_id, key), 0) for key in keys_above(old.key))
        if outlasted > old.epoch:
            fallbacks.append(old)
    if not fallbacks:
        return assignments
    scopes = list(dict.fromkeys(assignment.scope for assignment in assignments))
    return sorted([*assignments, *fallbacks], key=lambda it: (scopes.index(it.scope), it.epoch, it.writer_id))


def _seen_epochs(assignments: Sequence[Assignment], seen: Sequence[Assignment]) -> dict[tuple[str, str, str], int]:
    """Return the epoch of the latest permanent assignment that the worker had seen, by scope, writer ID and key."""
    seen_until: dict[tuple[str, str], int] = {}
    for assignment in seen:
        journal = assignment.scope, assignment.writer_id
        seen_until[journal] = max(assignment.epoch, seen_until.get(journal, 0))
    epochs = {}
    for assignment in assignments:
        journal = assignment.scope, assignment.writer_id
        was_seen = assignment.epoch <= seen_until.get(journal, 0)
        if was_seen and not assignment.for_s:
            epochs[assignment.scope, assignment.writer_id, assignment.key] = assignment.epoch
    return epochs
