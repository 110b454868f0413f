"""Which of two pushes must win (W1), decided by what their writers knew and not by the epochs that they chose."""

from collections.abc import Collection
from typing import NamedTuple

from tars_settings.protocol.journal import Delta, Journal
from tests.simulator.world import START_UNIX_S

DAY_S = 86_400
YEAR_S = 365 * DAY_S
FLEET_AGES_S = (5, 550, 3600, DAY_S, 60 * DAY_S, 425 * DAY_S, 10 * YEAR_S, 50 * YEAR_S)
MIN_DISTANCE_S = 30.0
"""How much later a push must be to win in any case. Meanwhile, operators can push several times in a second."""
SKEW_S = 60.0
"""The largest difference between two clocks of a storm that are not wrong by years."""


class Knowledge(NamedTuple):
    """What a writer had received when it chose an epoch."""

    jumps: frozenset[tuple[int, int]]
    """The epochs and timestamps of the pushes that moved the scope ahead of the fleet's age."""
    has_skew: bool
    """Whether a push with another clock or another rule was among them."""


class Order:
    """The knowledge behind each push that this version made with a correct clock."""

    def __init__(self, age_s: int) -> None:
        self._start_unix_s = START_UNIX_S - age_s + 600
        self._knowledge: dict[tuple[int, str], Knowledge] = {}

    def record(self, push: Delta, journals: Collection[Journal]) -> None:
        known = [self._knowledge_of(delta) for journal in journals for delta in journal.deltas]
        jumps = frozenset().union(*(knowledge.jumps for knowledge in known))
        if not jumps and push.at < self._start_unix_s:  # The scopes of a new fleet start at 1.
            jumps = frozenset({(push.epoch, push.at)})
        self._knowledge[push.epoch, push.by] = Knowledge(jumps, any(knowledge.has_skew for knowledge in known))

    def must_win(self, push: Delta, older: Delta, distance_s: float) -> bool:
        """Return whether a push must beat one that was made *distance_s* earlier. No writer can guess a jump."""
        new, old = self._knowledge_of(push), self._knowledge_of(older)
        return old.jumps <= new.jumps and distance_s > MIN_DISTANCE_S + SKEW_S * old.has_skew

    def _knowledge_of(self, delta: Delta) -> Knowledge:
        is_jump = delta.epoch > delta.at - self._start_unix_s or delta.at > START_UNIX_S + DAY_S
        foreign = Knowledge(frozenset({(delta.epoch, delta.at)} if is_jump else ()), has_skew=True)
        return self._knowledge.get((delta.epoch, delta.by), foreign)
