"""TTL tracking and expiry of temporary values (PROTOCOL rule V1)."""

import math

import msgspec

from tars_settings.protocol.events import Now
from tars_settings.protocol.lines import parse_json, prepare_parsing
from tars_settings.protocol.merge import Assignment, Period
from tars_settings.protocol.store import JournalStore

CANCEL_TTL_S = 1
"""The TTL of a push whose only purpose is to cancel older temporary values of its keys (V2)."""


def ends_at(value: Period | Assignment) -> int:
    """Return the Unix timestamp at which a temporary value expires."""
    return value.at + value.for_s


class TemporaryValues:
    """Tracks when this host received each temporary value, and which values have expired."""

    def __init__(self) -> None:
        self.ended: set[Period] = set()
        """The expired periods. They stay expired even if the clock is set back."""
        self.ended_early: set[Period] = set()
        """The periods that expired only because the clock was briefly skewed."""
        self.has_new = False
        """Whether the last change added a value that must be persisted before the application uses it.

        Otherwise a value that crashes the application would restart its TTL on every launch.
        """
        self._known: dict[Period, Now] = {}
        """When this host received each value."""
        self.next_expiry_s = math.inf
        """When the next value expires, on the monotonic clock."""

    def load(self, content: bytes, now: Now) -> None:
        """Restore arrival times from `encode`. A clock change since then can only make a value expire early."""
        for period, unix_s in parse_json(content, list[tuple[Period, int]]) or ():
            self._known[period] = Now(now.s - abs(now.unix_s - unix_s), unix_s)

    def encode(self, scope: str) -> bytes:
        """Serialize the arrival times of a scope's temporary values. Return empty bytes if there are none."""
        times = [(period, int(known.unix_s)) for period, known in self._known.items() if period.scope == scope]
        return msgspec.json.encode(times) if times else b""

    def track(self, store: JournalStore, now: Now) -> None:
        """Track the store's temporary values and forget all others. Call `end` afterwards."""
        periods = {
            Period(scope, delta.at, delta.for_s)
            for scope in store.scopes
            for journal in store.journals(scope)
            for delta in journal.deltas
            if delta.for_s
        }
        self.has_new = not periods <= self._known.keys()
        self._known = {period: self._known.get(period, now) for period in periods}
        self.ended &= periods

    def end(self, now: Now) -> bool:
        """Expire the values whose TTL has elapsed. Return whether there were any."""
        remaining_s = {
            period: min(known.s + period.for_s - now.s, ends_at(period) - now.unix_s)
            for period, known in self._known.items()
        }
        expired = {period for period, seconds in remaining_s.items() if seconds <= 0} - self.ended
        self.ended |= expired
        self.ended_early = {period for period in self.ended if remaining_s[period] > 0}
        ttls_s = (seconds for period, seconds in remaining_s.items() if period not in self.ended)
        self.next_expiry_s = now.s + min(ttls_s, default=math.inf)
        return bool(expired)


prepare_parsing(Period)
