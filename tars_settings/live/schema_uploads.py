"""When a worker uploads its schemas, which are its largest messages (PROTOCOL rule H1).

Reading a schema back would cost as much as uploading it, so a worker uploads its schemas again

- in each new session. A frugal worker does not if the broker still retains its last status or its will;
- after a catch-up, if the broker has lost or denied something, or if the last upload is old.
"""

import math

REFRESH_S = 300.0
"""The age from which a catch-up causes an upload. The second read of a session comes earlier, a periodic one later."""
FRUGAL_REFRESH_S = 86_400.0


class SchemaUploads:
    """Tracks which of a worker's schema topics the broker retains.

    It has no clock and does no I/O. Times are in seconds on the monotonic clock.
    """

    def __init__(self) -> None:
        self._refresh_s = REFRESH_S
        self._refreshed_s = -math.inf
        self._sent: frozenset[str] = frozenset()
        """The topics that need no upload now."""
        self._sent_before_status: frozenset[str] = frozenset()
        self._confirmed: frozenset[str] = frozenset()
        """The topics whose upload is known to have arrived, by what the broker has sent in this session."""
        self._assumed: frozenset[str] = frozenset()
        """The topics that the previous session confirmed, until this one learns whether the broker has kept them."""
        self._status = b""
        self._earlier_statuses: set[bytes] = set()
        """The payloads that only an earlier session can have left on the status topic."""

    def on_connected(self, will: bytes, *, is_frugal: bool) -> None:
        """Start a session. *will* is the payload of the worker's will."""
        self._refresh_s = FRUGAL_REFRESH_S if is_frugal else REFRESH_S
        self._assumed = self._confirmed if is_frugal else frozenset()
        self._sent = self._sent_before_status = self._confirmed = frozenset()
        self._earlier_statuses = {will, self._status}
        if not self._assumed:
            self._refreshed_s = -math.inf

    def on_caught_up(self, now_s: float, *, has_found_loss: bool) -> None:
        """Make all schemas due if the broker has lost other messages, or if the last upload is old."""
        if has_found_loss or now_s >= self._refreshed_s + self._refresh_s:
            self._refreshed_s = now_s
            self._sent = self._assumed = frozenset()
        if has_found_loss:
            self._sent_before_status = self._confirmed = frozenset()

    def on_denied(self, topic: str) -> None:
        """If the broker has denied a schema, try again after the next catch-up. The ACLs may be fixed by then."""
        if topic in self._sent:
            self._refreshed_s = -math.inf

    def on_status_published(self, payload: bytes) -> None:
        """Record a status. Brokers keep the order, so reading it back confirms the uploads that precede it."""
        self._status, self._sent_before_status = payload, self._sent
        self._earlier_statuses.discard(payload)

    def on_status_retained(self, payload: bytes) -> None:
        """Record a message that the broker retains on the worker's status topic."""
        if payload in self._earlier_statuses:
            self._sent |= self._assumed
            self._sent_before_status |= self._assumed
            self._confirmed |= self._assumed
        elif payload == self._status:
            self._confirmed |= self._sent_before_status

    def on_read_back_ended(self) -> None:
        """Stop waiting for an earlier status. It would have arrived by now."""
        self._assumed = frozenset()

    def take_if_due(self, topic: str) -> bool:
        """Return whether to upload a schema now, and if so, count it as sent."""
        if topic in self._sent or topic in self._assumed:
            return False
        self._sent |= {topic}
        return True
