"""Detection of order inversions, in which an older push overrides a newer one.

PROTOCOL rule W1 normally prevents them, but clocks can be skewed, and earlier versions number pushes with a plain
counter.
"""

import math
from collections.abc import Iterator
from datetime import UTC, datetime
from itertools import islice

from tars_settings.limits import LATEST_UNIX_S
from tars_settings.protocol.merge import Assignment, effective
from tars_settings.protocol.names import is_at_or_above
from tars_settings.protocol.store import JournalStore

MAX_CLOCK_SKEW_S = 60
"""Smaller differences are tolerated as clock skew."""
MAX_PROBLEMS = 5


def find_order_problems(store: JournalStore) -> list[str]:
    """Return a message for each order inversion, up to `MAX_PROBLEMS`."""
    pairs = (pair for scope in sorted(store.scopes) for pair in _find_inversions(store.assignments([scope], ended=())))
    return [
        f"revision {winner.epoch} of {winner.scope} ({_format_time(winner)}) has replaced the later revision "
        f"{loser.epoch} ({_format_time(loser)}): push {loser.key} again to choose its value"
        for winner, loser in islice(pairs, MAX_PROBLEMS)
    ]


def _find_inversions(assignments: list[Assignment]) -> Iterator[tuple[Assignment, Assignment]]:
    """Yield pairs of an effective permanent assignment and a more recent one that it overrides."""
    permanent = [assignment for assignment in assignments if not assignment.for_s]
    current, earliest_at = effective(permanent), math.inf
    for later in reversed(permanent):  # In reverse, `earliest_at` covers only higher revisions.
        if later.at > earliest_at + MAX_CLOCK_SKEW_S:
            for older in current:
                takes_precedence = (older.epoch, older.writer_id) > (later.epoch, later.writer_id)
                is_older = older.at + MAX_CLOCK_SKEW_S < later.at
                if takes_precedence and is_older and is_at_or_above(older.key, later.key):
                    yield older, later
        earliest_at = min(earliest_at, later.at)


def _format_time(assignment: Assignment) -> str:
    return datetime.fromtimestamp(min(assignment.at, LATEST_UNIX_S), UTC).strftime("%Y-%m-%d %H:%M UTC")
