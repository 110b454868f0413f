"""Older pushes that are in force in place of later ones.

That should not happen (PROTOCOL rule W1), but operators of earlier releases only count pushes, and clocks can be wrong.
"""

import math
from collections.abc import Iterator
from datetime import UTC, datetime
from itertools import islice

from tars_settings.limits import LATEST_UNIX_S
from tars_settings.protocol.merge import Assignment, effective
from tars_settings.protocol.names import is_at_or_above
from tars_settings.protocol.store import JournalStore

MIN_DIFFERENCE_S = 60
"""Clocks can differ by some seconds."""
MAX_PROBLEMS = 5


def find_order_problems(store: JournalStore) -> list[str]:
    """Return a sentence for each later push that an older one has replaced, but not for all of many."""
    pairs = (pair for scope in sorted(store.scopes) for pair in _find_pairs(store.assignments([scope], ended=())))
    return [
        f"push {winner.epoch} to {winner.scope}, of {_format_time(winner)}, has replaced the later push {loser.epoch}, "
        f"of {_format_time(loser)}: push {loser.key} again to choose its value"
        for winner, loser in islice(pairs, MAX_PROBLEMS)
    ]


def _find_pairs(assignments: list[Assignment]) -> Iterator[tuple[Assignment, Assignment]]:
    """Yield older permanent assignments that apply, each with a later one that it has replaced."""
    permanent = [assignment for assignment in assignments if not assignment.for_s]
    in_force, earliest_at = effective(permanent), math.inf
    for later in reversed(permanent):  # So everything in *earliest_at* has a higher number than this one.
        if later.at > earliest_at + MIN_DIFFERENCE_S:
            for older in in_force:
                is_stronger = (older.epoch, older.writer_id) > (later.epoch, later.writer_id)
                is_older = older.at + MIN_DIFFERENCE_S < later.at
                if is_stronger and is_older and is_at_or_above(older.key, later.key):
                    yield older, later
        earliest_at = min(earliest_at, later.at)


def _format_time(assignment: Assignment) -> str:
    return datetime.fromtimestamp(min(assignment.at, LATEST_UNIX_S), UTC).strftime("%Y-%m-%d %H:%M UTC")
