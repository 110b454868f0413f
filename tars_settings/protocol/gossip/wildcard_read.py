"""Noticing that the broker has dropped the tail of an operator's wildcard read (PROTOCOL rule R8).

A broker with a full queue drops retained messages silently, and the end marker of a catch-up arrives all the same,
because it is requested later. So the wildcards' own packet ends with the trust topic, whose copy is dropped with the
tail. That copy is the *marker*. The peer never sees it, because it would take it for its own.

A broker sends a packet's retained messages either before or after its acknowledgement, and in any order, but never
across another acknowledgement. So the read is short if either of these two stretches is large and has no copy.
"""

from collections.abc import Iterable
from enum import Enum, auto

from tars_settings.protocol.events import Event, Received, Subscribed

MIN_LARGE_READ = 900
"""Just below mosquitto's default queue. A smaller read that lacks its marker is taken to be complete."""


class _Phase(Enum):
    IDLE = auto()
    SENT = auto()
    ACKNOWLEDGED = auto()


class WildcardReads:
    """Follows an operator's wildcard subscriptions, one packet at a time."""

    def __init__(self, trust_topic: str) -> None:
        self._trust_topic = trust_topic
        self._packet: tuple[str, ...] = ()
        self._phase = _Phase.IDLE
        self._messages = 0
        """How many retained messages have arrived since the last acknowledgement."""
        self._has_copy = False
        """Whether the trust document is among them."""
        self.short_reads = 0
        """How many reads in a row have lacked their marker. The first may only mean that the broker had none."""

    @property
    def is_reading(self) -> bool:
        """Whether it is not known yet how the latest read has ended."""
        return self._phase is not _Phase.IDLE

    @property
    def lacks_marker(self) -> bool:
        """Whether a large read still lacks its marker. A full queue can also drop the acknowledgement that ends it."""
        return self.is_reading and self._messages >= MIN_LARGE_READ and not self._has_copy

    def begin(self, wildcards: Iterable[str]) -> tuple[str, ...]:
        """Return the packet to send."""
        self._packet = (*sorted(wildcards), self._trust_topic)
        self._phase, self._messages, self._has_copy = _Phase.SENT, 0, False
        return self._packet

    def filter(self, event: Event) -> Event | None:
        """Take note of an event, and return it as the peer must see it. None for the marker."""
        if self.is_reading and isinstance(event, Subscribed):
            return self._on_subscribed(event)
        if self.is_reading and isinstance(event, Received) and event.retained:
            if event.topic != self._trust_topic:
                self._messages += 1
            elif self._phase is _Phase.SENT:
                self._has_copy = True  # It may also answer an earlier subscription of the peer.
            else:
                self._end(is_short=False)
                return None
        return event

    def _on_subscribed(self, event: Subscribed) -> Subscribed:
        is_short = self.lacks_marker
        self._messages, self._has_copy = 0, False
        if self._phase is _Phase.ACKNOWLEDGED:
            self._end(is_short=is_short)
            return event
        if event.topics != self._packet:
            return event
        self._phase = _Phase.ACKNOWLEDGED
        if self._trust_topic in event.denied:
            self._end(is_short=False)
        elif is_short:
            self._end(is_short=True)
        denied = tuple(topic for topic in event.denied if topic != self._trust_topic)
        return Subscribed(event.topics[:-1], denied, event.advice)

    def _end(self, *, is_short: bool) -> None:
        self._phase = _Phase.IDLE
        self.short_reads = self.short_reads + 1 if is_short else 0
