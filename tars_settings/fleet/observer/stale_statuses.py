"""How old each worker's status is, and when it becomes stale.

A worker that dies together with its broker leaves no last will, so only the age of its status shows that it is gone.

====================================  =============================================================
A status that is                      was written
====================================  =============================================================
live, and follows a different one     now, whatever the worker's clock says
retained, or the first on its topic   at its timestamp, allowing for a clock that is known to lag
a repeat of a recent one              no later than was assumed when it first arrived
====================================  =============================================================

Afterwards it ages on the monotonic clock. This module reads no clock and does no I/O.
"""

import math

from tars_settings.protocol.events import Now

MAX_SILENCE_S = 1_500
"""The age at which a status is stale. Workers report at least every 11 minutes."""
MAX_REMEMBERED = 4
"""How many timestamps to keep for each worker. Bridged brokers can swap a status for an earlier one, and back."""


class StatusAges:
    """The ages of the statuses, by topic. Not thread-safe."""

    def __init__(self) -> None:
        self.next_expiry_s = math.inf
        """No status becomes stale before this time on the monotonic clock."""
        self._written_s: dict[str, dict[int, float]] = {}
        """When each recent status of a topic was written on the monotonic clock, by its timestamp."""
        self._expiries_s: dict[str, float] = {}
        """When each watched status becomes stale."""

    def is_repeat(self, topic: str, at: int) -> bool:
        """Return whether a status with the timestamp *at* has recently arrived on this topic."""
        return at in self._written_s.get(topic, ())

    def record(self, topic: str, at: int, now: Now, skew_s: float) -> bool:
        """Watch the status of an online worker whose clock is *skew_s* ahead. Return whether it is already stale."""
        # Ignore a clock that was ahead: it may have been corrected since, and fresh statuses would then look stale.
        lag_s = max(0.0, -skew_s)
        # A worker's lagging clock makes its status look older than it is, so subtract the lag from the age.
        written_s = now.s - max(0.0, now.unix_s - at - lag_s)
        recent = self._written_s.setdefault(topic, {})
        # If the same status has arrived before, keep the earlier time, so that a repeat cannot make it look fresher.
        # The new estimate can be the earlier one, because the monotonic clock may stop while this host is suspended.
        written_s = min(written_s, recent.pop(at, math.inf))
        recent[at] = written_s
        if len(recent) > MAX_REMEMBERED:
            del recent[next(iter(recent))]

        expiry_s = written_s + MAX_SILENCE_S
        if expiry_s <= now.s:
            self.stop_watching(topic)
            return True
        self._expiries_s[topic] = expiry_s
        self.next_expiry_s = min(self.next_expiry_s, expiry_s)
        return False

    def stop_watching(self, topic: str) -> None:
        """Stop ageing a topic's status, but still recognize a repeat of it."""
        self._expiries_s.pop(topic, None)

    def remove(self, topic: str) -> None:
        """Discard everything about a topic."""
        self.stop_watching(topic)
        self._written_s.pop(topic, None)

    def pop_stale(self, now_s: float) -> list[str]:
        """Return the topics whose status has become stale, each once. Takes constant time before `next_expiry_s`."""
        if now_s < self.next_expiry_s:
            return []
        stale = [topic for topic, expiry_s in self._expiries_s.items() if expiry_s <= now_s]
        for topic in stale:
            self.stop_watching(topic)
        self.next_expiry_s = min(self._expiries_s.values(), default=math.inf)
        return stale
