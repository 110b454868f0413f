"""Whether the broker still holds a worker's status and schemas, and when to publish them again (PROTOCOL H1, H9)."""

import math
from enum import Enum

from msgspec.structs import replace

from tars_settings.protocol.status import Status

MAX_REPAIRS = 6
"""How often in a row a worker republishes a status that the broker has lost or replaced.

Without a limit, a faulty broker or another host could cause endless traffic.
"""
WATCH_S = 500.0
"""How long after connecting the broker may still publish the previous session's will. A cluster can take minutes."""
RESPONSE_FACTOR = 2
"""How long to wait for the retained status, as a multiple of the delay before the read-back."""
SCHEMA_AGE_S = 300.0
"""After a catch-up, the schemas are uploaded again if the last upload is at least this old.

That excludes the catch-up one minute after connecting, and includes the periodic ones.
"""
FRUGAL_SCHEMA_AGE_S = 86_400.0


class Found(Enum):
    """What a message on a worker's status topic is."""

    CURRENT = "the status that this process published last"
    OUTDATED = "an earlier status of this process, or a status of a process that ran before it"
    OFFLINE = "a will, an offline status, a deletion or a corrupt message"
    NAME_CLASH = "the status of another running process with the same name"


class StatusReadBack:
    """Decides when a worker reads its status back and when it republishes it, for one session with a broker.

    It has no clock and does no I/O. Times are in seconds on the monotonic clock.
    """

    def __init__(self, delay_s: float, now_s: float) -> None:
        self.next_s = math.inf
        """When to call `poll`."""
        self.needs_repair = False
        """Whether the worker must publish its status again."""
        self.watch_until_s = now_s + WATCH_S
        """Until when the worker should stay subscribed even if the broker then echoes its statuses."""
        self._delay_s = delay_s
        self._published: Status | None = None
        self._first_at = 0
        self._foreign: Status | None = None
        self._is_reading = False
        self._repairs = 0

    @property
    def has_ended(self) -> bool:
        """Whether a status was published in this session, and no read-back is scheduled or running."""
        return self._published is not None and self.next_s == math.inf

    def is_unchanged(self, status: Status) -> bool:
        """Return whether a status differs from the last published one only in its timestamp."""
        return self._published is not None and replace(status, at=self._published.at) == self._published

    def on_published(self, status: Status, now_s: float) -> None:
        """Record a published status. A periodic refresh causes no read-back, so an idle worker reads nothing."""
        is_changed = not self.is_unchanged(status)
        is_unconfirmed = self.next_s < math.inf
        if is_changed or not (self.needs_repair or is_unconfirmed):
            self._repairs = 0
        elif self.needs_repair:
            self._repairs += 1
        if is_changed or self.needs_repair or is_unconfirmed:
            self._schedule(now_s)
        self._first_at = min(self._first_at, status.at) if self._published else status.at
        self._published, self.needs_repair = status, False

    def on_replay(self, now_s: float) -> None:
        """Schedule a read-back, because a bridge has reconnected and may have replaced the status."""
        if self._published and self.next_s == math.inf:
            self._schedule(now_s)

    def poll(self, now_s: float) -> bool:
        """Return whether to request the retained status now. An unanswered request means that the broker has none."""
        if now_s < self.next_s:
            return False
        if self._is_reading:
            self.cancel()
            self._repair()
            return False
        self._is_reading, self.next_s = True, now_s + RESPONSE_FACTOR * self._backoff_s
        return True

    def cancel(self) -> None:
        """Drop the scheduled or running read-back."""
        self._is_reading, self.next_s = False, math.inf

    def on_received(self, status: Status | None, *, retained: bool) -> Found | None:
        """Classify a message on the status topic, and request a repair if needed. Return None if it proves nothing."""
        if self._published is None or (retained and not self._is_reading):
            # Ignore a message that may predate our latest status, or we would republish the status needlessly. A
            # retained message is known to be recent only if we have just requested it (`_is_reading`).
            return None
        found = self._classify(status, self._published)
        # An MQTT 3.1.1 broker echoes our own statuses, so an outdated status may be just a late echo. Do not republish
        # for an echo if a check of the retained status is scheduled anyway (`next_s`).
        may_be_echo = status is not None and status.run == self._published.run and self.next_s < math.inf
        if retained:
            self.cancel()
        if found is Found.OFFLINE:
            self._repair()
        elif found is Found.OUTDATED:
            is_left_to_read_back = may_be_echo and not retained and not self._is_reading
            if not is_left_to_read_back:
                self._repair()
        return found

    def _classify(self, status: Status | None, published: Status) -> Found:
        if status is None or status.state == "offline":
            return Found.OFFLINE
        if status.run == published.run:
            return Found.CURRENT if status == published else Found.OUTDATED
        previous, self._foreign = self._foreign, status
        # Another process has used our name. That is a clash only if it is still running, which shows in a second status
        # from that process, or in a status that is no older than our first one. If its clock is behind, only the
        # second status shows the clash.
        has_advanced = previous and previous.run == status.run and previous.at <= status.at and previous != status
        return Found.NAME_CLASH if has_advanced or status.at >= self._first_at else Found.OUTDATED

    @property
    def _backoff_s(self) -> float:
        return self._delay_s * (1 << self._repairs)

    def _schedule(self, now_s: float) -> None:
        self._is_reading, self.next_s = False, now_s + self._backoff_s

    def _repair(self) -> None:
        self.needs_repair = self._repairs < MAX_REPAIRS


class SchemaUploads:
    """Decides when a worker uploads its schemas, which are its largest messages (H1).

    Reading a schema back would cost as much as uploading it, so the status topic stands in for the schema topics. A
    worker uploads its schemas again

    - in each new session. A frugal worker does not if the broker still retains its last status or its will;
    - after a catch-up, if the broker has lost or denied something, or if the last upload is old;
    - when it encrypts with another read key (T8).

    It has no clock and does no I/O. Times are in seconds on the monotonic clock.
    """

    def __init__(self) -> None:
        self._refresh_s = SCHEMA_AGE_S
        self._refreshed_s = -math.inf
        self._sent: frozenset[str] = frozenset()
        """The topics that need no upload now."""
        self._sent_before_status: frozenset[str] = frozenset()
        self._confirmed: frozenset[str] = frozenset()
        """The topics whose upload is known to have arrived, by what the broker has sent in this session."""
        self._assumed: frozenset[str] = frozenset()
        """The topics that the previous session confirmed, until this one learns whether the broker has kept them."""
        self._read_key_id = ""
        self._status = b""
        self._earlier_statuses: set[bytes] = set()
        """The payloads that only an earlier session can have left on the status topic."""

    def on_connected(self, will: bytes, *, is_frugal: bool) -> None:
        """Start a session. *will* is the payload of the worker's will."""
        self._refresh_s = FRUGAL_SCHEMA_AGE_S if is_frugal else SCHEMA_AGE_S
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

    def use_read_key(self, key_id: str) -> None:
        """Make all schemas due if the key has changed. Operators will drop the old one, and others may have it."""
        if key_id != self._read_key_id:
            self._read_key_id = key_id
            self._sent = self._sent_before_status = self._confirmed = self._assumed = frozenset()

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
