"""When a pod's status is gone from the broker, which no message announces (PROTOCOL rule H10)."""

import math

RETURN_WAIT_S = 20.0
"""How long after a reconnect a pod stays listed without a new status. After an outage, the pod must reconnect too."""


class PodExpiry:
    """When to drop each pod's status, on the monotonic clock. Not thread-safe."""

    def __init__(self) -> None:
        self.next_s = math.inf
        """No status is dropped before this time."""
        self._ends_s: dict[str, float] = {}
        """By topic."""

    def record(self, topic: str, now_s: float, expiry_s: int) -> None:
        """Watch a status that has arrived with an expiry interval, or with 0 if it has none."""
        self._ends_s[topic] = now_s + expiry_s if expiry_s else math.inf
        self.next_s = min(self.next_s, self._ends_s[topic])

    def remove(self, topic: str) -> None:
        """Stop watching a topic."""
        self._ends_s.pop(topic, None)

    def on_connected(self, now_s: float) -> None:
        """Drop each status soon unless it arrives again, because this process may have missed its deletion."""
        self._ends_s = dict.fromkeys(self._ends_s, now_s + RETURN_WAIT_S)
        self.next_s = min(self._ends_s.values(), default=math.inf)

    def pop_expired(self, now_s: float) -> list[str]:
        """Return the topics whose status is gone, each once. Takes constant time before `next_s`."""
        if now_s < self.next_s:
            return []
        expired = [topic for topic, end_s in self._ends_s.items() if end_s <= now_s]
        for topic in expired:
            self.remove(topic)
        self.next_s = min(self._ends_s.values(), default=math.inf)
        return expired
