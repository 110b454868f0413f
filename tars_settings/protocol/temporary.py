"""When temporary values end (PROTOCOL rule V1)."""

import math

import msgspec

from tars_settings.protocol.events import Now
from tars_settings.protocol.lines import parse_json
from tars_settings.protocol.merge import Assignment, Period
from tars_settings.protocol.store import JournalStore

CANCEL_TTL_S = 1
"""The duration of a push that only ends older temporary values of its keys (V2)."""


def ends_at(value: Period | Assignment) -> int:
    """Return when a temporary value ends, in seconds since 1970."""
    return value.at + value.for_s


class TemporaryValues:
    """Remembers how long this host has known each temporary value, and which of them have ended."""

    def __init__(self) -> None:
        self.ended: set[Period] = set()
        """The temporary values whose time is over. They never begin again, even if the clock is set back."""
        self.ended_early: set[Period] = set()
        """Those that would still apply if the clock had not been wrong for a moment."""
        self.has_new = False
        """Whether the last change brought a value that must be stored before a program uses it. Otherwise a program
        that fails because of this value would begin its time again with each start."""
        self._known: dict[Period, Now] = {}
        """When this host received each value."""
        self.next_end_s = math.inf
        """When the next value ends, on the monotonic clock."""

    def load(self, content: bytes, now: Now) -> None:
        """Begin with times that `encode` returned. If the clock has changed since then, a value can only end early."""
        for period, unix_s in parse_json(content, list[tuple[Period, int]]) or ():
            self._known[period] = Now(now.s - abs(now.unix_s - unix_s), unix_s)

    def encode(self, scope: str) -> bytes:
        """Return when this host received the values of a scope, to store it. Empty if there are none."""
        times = [(period, int(known.unix_s)) for period, known in self._known.items() if period.scope == scope]
        return msgspec.json.encode(times) if times else b""

    def track(self, store: JournalStore, now: Now) -> None:
        """Remember the temporary values of a store, and forget those that it no longer has. Then call `end`."""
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
        """End all temporary values that are over. Return whether there were any."""
        remaining_s = {
            period: min(known.s + period.for_s - now.s, ends_at(period) - now.unix_s)
            for period, known in self._known.items()
        }
        over = {period for period, seconds in remaining_s.items() if seconds <= 0} - self.ended
        self.ended |= over
        self.ended_early = {period for period in self.ended if remaining_s[period] > 0}
        next_ends_s = (seconds for period, seconds in remaining_s.items() if period not in self.ended)
        self.next_end_s = now.s + min(next_ends_s, default=math.inf)
        return bool(over)
