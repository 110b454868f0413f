"""Detection of order inversions, in which an older push overrides a newer one.

A new push normally gets a higher revision than all earlier ones (PROTOCOL rule W1). But clocks can be skewed, and
stored pushes may be numbered with a plain counter. Timestamps alone do not prove an inversion: a push that was made
with knowledge of another is the later one, whatever the clocks said.

A push from a host with a fast clock wins unnoticed, because it has the later date. Every operator who receives that
push must exceed its revision, so their revisions run ahead too. Their pushes can then override a later push by an
operator who is cut off from them, and that inversion is reported.
"""

import math
from collections.abc import Iterable, Iterator, Mapping
from datetime import UTC, datetime

from tars_settings.limits import LATEST_UNIX_S
from tars_settings.protocol.journal import Journal
from tars_settings.protocol.merge import Assignment
from tars_settings.protocol.names import keys_above
from tars_settings.protocol.store import JournalStore

MAX_CLOCK_SKEW_S = 60
"""Smaller differences are tolerated as clock skew."""
MAX_PROBLEMS = 5


def find_order_problems(store: JournalStore, now_unix_s: float = math.inf) -> list[str]:
    """Return a message for each order inversion, up to `MAX_PROBLEMS`."""
    problems = []
    for scope in sorted(store.scopes):
        for winner, loser in find_inversions(store, scope, now_unix_s):
            problems.append(
                f"revision {winner.epoch} of {winner.scope} ({_format_time(winner)}) has replaced the later revision "
                f"{loser.epoch} ({_format_time(loser)}): push {loser.key} again to choose its value"
            )
            if len(problems) == MAX_PROBLEMS:
                return problems
    return problems


def find_inversions(store: JournalStore, scope: str, now_unix_s: float) -> Iterator[tuple[Assignment, Assignment]]:
    """Yield pairs of an effective permanent assignment and a more recent one that it overrides unknowingly.

    A new push of the overridden key, from a host with a correct clock, always resolves the pair.
    """
    permanent = [assignment for assignment in store.assignments([scope], ended=()) if not assignment.for_s]
    seen = None
    for winner, loser in _find_backdated(permanent):
        if seen is None:
            seen = _last_seen_epochs(store.journals(scope))
        if winner.epoch > loser.epoch and _follows(winner.epoch, loser.epoch, seen):
            continue
        # The inversion is certain if the winner's writer cannot have seen the loser. A push records only the highest
        # epoch that its writer had seen, so the writer may have seen any lower one too.
        is_unseen = winner.epoch == loser.epoch or max(seen[winner.epoch]) < loser.epoch
        # If it is not certain, skip a loser that is dated in the future: no new push could clear that warning.
        if is_unseen or not is_in_future(loser.at, now_unix_s):
            yield winner, loser


def is_in_future(unix_s: float, now_unix_s: float) -> bool:
    """Return whether a timestamp is further ahead than the tolerated clock skew."""
    return unix_s > now_unix_s + MAX_CLOCK_SKEW_S


def _find_backdated(assignments: list[Assignment]) -> Iterator[tuple[Assignment, Assignment]]:
    """Yield `(winner, loser)` where the last assignment that supersedes the loser has an earlier timestamp."""
    last_positions: dict[str, int] = {}
    # Go backwards, so that `last_positions` holds only the assignments that come after `loser`.
    for position in reversed(range(len(assignments))):
        loser = assignments[position]
        superseding = [last_positions[key] for key in keys_above(loser.key) if key in last_positions]
        if superseding:
            winner = assignments[max(superseding)]
            is_other_push = (winner.epoch, winner.writer_id) != (loser.epoch, loser.writer_id)
            if is_other_push and is_in_future(loser.at, winner.at):
                yield winner, loser
        last_positions.setdefault(loser.key, position)


def _last_seen_epochs(journals: Iterable[Journal]) -> dict[int, list[int]]:
    """Map each epoch to the highest epoch that its writer had seen. Concurrent pushes can share an epoch."""
    pushes = set()
    for journal in journals:
        for delta in journal.deltas:
            pushes.add((delta.epoch, delta.at, delta.by, delta.after))
    seen: dict[int, list[int]] = {}
    for epoch, _, _, after in pushes:
        seen.setdefault(epoch, []).append(min(after or epoch, epoch - 1))
    return seen


def _follows(epoch: int, earlier: int, seen: Mapping[int, list[int]]) -> bool:
    """Return whether an unbroken chain of pushes, each made after seeing the previous one, links two epochs."""
    while epoch > earlier and epoch in seen:
        epoch = min(seen[epoch])
    return epoch == earlier and len(seen[earlier]) == 1


def _format_time(assignment: Assignment) -> str:
    return datetime.fromtimestamp(min(assignment.at, LATEST_UNIX_S), UTC).strftime("%Y-%m-%d %H:%M UTC")
