"""When a writer asks again for a journal that the broker has forwarded, but not returned as retained (PROTOCOL W5).

Some brokers store a message only after they have forwarded it. Others, when over a limit, never do. A few requests
confirm the first case quickly, and the repair (P1) handles the second.
"""

import math

DELAYS_S = (0.02, 0.1, 0.4, 1.1)
"""The times of the requests after the live message. They end before most repairs are due.

A catch-up uses the same numbers as the waits between its retries (R3).
"""


class ConfirmationRequests:
    """When to subscribe again to each topic with an unconfirmed write, on one connection."""

    def __init__(self) -> None:
        self._due_s: dict[str, list[float]] = {}

    @property
    def next_s(self) -> float:
        """When the next request is due."""
        return min(map(min, self._due_s.values()), default=math.inf)

    def plan(self, topic: str, now_s: float) -> None:
        """Schedule the requests that follow a live message."""
        self._due_s[topic] = [now_s + delay_s for delay_s in DELAYS_S]

    def cancel(self, topic: str) -> None:
        """Drop a topic's remaining requests, if it has any."""
        self._due_s.pop(topic, None)

    def take_due(self, now_s: float) -> list[str]:
        """Return the topics to subscribe to now. A topic with several overdue requests is returned once."""
        due = [topic for topic, times_s in self._due_s.items() if min(times_s) <= now_s]
        for topic in due:
            later_s = [due_s for due_s in self._due_s.pop(topic) if due_s > now_s]
            if later_s:
                self._due_s[topic] = later_s
        return due
