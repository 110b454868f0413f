"""When to republish what the broker has lost: with jitter and exponential backoff (PROTOCOL section 7)."""

import math
from collections import defaultdict
from collections.abc import Collection
from random import Random

from tars_settings.protocol.events import Subscribe, Subscribed

MAX_WAIT_S = 2.0
REPAIRS_BEFORE_BACKOFF = 5
BACKOFF_WINDOW_S = 600.0


class Schedule:
    """Tracks when a peer should republish each topic, and how often it has done so recently."""

    def __init__(self, random: Random) -> None:
        self._random = random
        self._planned: dict[str, tuple[float, float]] = {}
        """By topic: the earliest time at which another peer's message cancels the repair, and the time it is due."""
        self._history: defaultdict[str, list[float]] = defaultdict(list)
        self._next_s: float | None = math.inf
        """The cached earliest due time in `_planned`, or None if `next_s` must compute it again."""
        self._once_frequent: set[str] = set()
        """The topics that ever had more than `REPAIRS_BEFORE_BACKOFF` recent repairs. `frequent` checks only these."""

    @property
    def next_s(self) -> float:
        """When the next repair is due."""
        if self._next_s is None:
            self._next_s = min((due_s for _, due_s in self._planned.values()), default=math.inf)
        return self._next_s

    @property
    def topics(self) -> Collection[str]:
        """The topics with a scheduled repair."""
        return self._planned.keys()

    def plan(self, topic: str, now_s: float, delay_s: float = 0.0) -> None:
        """Schedule a repair with jitter. Short waits are rare, so that usually only one peer repairs (P1).

        With *delay_s*, the repair is due after one to two times that delay (P6).
        """
        if topic in self._planned:
            return
        random = max(self._random.random(), 1e-9)
        due_s = now_s + delay_s + (delay_s or MAX_WAIT_S) * max(0.0, 1 + math.log(random) / math.log(1_000_000))
        excess = self.recent(topic, now_s) - REPAIRS_BEFORE_BACKOFF
        if excess >= 0:
            # This topic has been repaired often, so double the wait with each further repair. Otherwise an attacker who
            # keeps corrupting the topic could make the fleet flood its own broker (P3).
            backoff_s = min(BACKOFF_WINDOW_S, MAX_WAIT_S * 2.0 ** (excess + 1)) * (0.5 + random / 2)
            due_s = max(due_s, self._history[topic][-1] + backoff_s)
        self._planned[topic] = now_s + delay_s / 2, due_s
        if self._next_s is not None:
            self._next_s = min(self._next_s, due_s)

    def cancel(self, topic: str, now_s: float = math.inf) -> None:
        """Cancel a repair because the broker now retains every line.

        Ignored during the first half of a delay, when the evidence may be a duplicate from a connecting bridge.
        """
        if topic in self._planned and now_s >= self._planned[topic][0]:
            self._remove(topic)

    def _remove(self, topic: str) -> None:
        _, due_s = self._planned.pop(topic)
        if due_s == self._next_s:
            self._next_s = None

    def cancel_all(self) -> None:
        """Cancel all repairs. The next catch-up schedules those that are still needed."""
        self._planned.clear()
        self._next_s = math.inf

    def take_due(self, now_s: float) -> list[str]:
        """Remove and return the topics that are due, and count them towards the backoff."""
        if now_s < self.next_s:
            return []
        due = [topic for topic, (_, due_s) in self._planned.items() if due_s <= now_s]
        for topic in due:
            self._remove(topic)
            self._history[topic].append(now_s)
            if len(self._history[topic]) > REPAIRS_BEFORE_BACKOFF:
                self._once_frequent.add(topic)
        return due

    def recent(self, topic: str, now_s: float) -> int:
        """Return how often this peer repaired a topic within the last ten minutes."""
        self._history[topic] = [s for s in self._history[topic] if s > now_s - BACKOFF_WINDOW_S]
        return len(self._history[topic])

    def frequent(self, now_s: float) -> list[str]:
        """Return the topics that have needed suspiciously many repairs."""
        return [topic for topic in sorted(self._once_frequent) if self.recent(topic, now_s) > REPAIRS_BEFORE_BACKOFF]


class RepairProbe:
    """Checks that no trust document is on its way, before a peer publishes its own during a catch-up (P2).

    A stalled link may be holding back a newer document, and replacing it would let a removed writer push again. The
    probe subscribes to an empty topic, so its acknowledgement arrives after all that the broker has sent before.
    """

    def __init__(self, empty_topic: str) -> None:
        self.is_pending = False
        """Whether the acknowledgement has yet to arrive."""
        self._topic = empty_topic
        self._has_stayed_silent = False

    def send(self) -> Subscribe:
        """Start the check, and return the subscription to send."""
        self.is_pending = self._has_stayed_silent = True
        return Subscribe((self._topic,))

    def on_retained(self) -> None:
        """Fail the check, because a newer trust document may be queued behind the retained message that has arrived."""
        self._has_stayed_silent = False

    def on_subscribed(self, event: Subscribed) -> bool:
        """Return whether this acknowledgement completes the check successfully. A denial is an answer too."""
        if not self.is_pending or event.topics != (self._topic,):
            return False
        self.is_pending = False
        return self._has_stayed_silent
