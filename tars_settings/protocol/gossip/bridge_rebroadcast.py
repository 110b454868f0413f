"""Rebroadcasts, which repair the broker at the other end of a bridge (PROTOCOL rules P6 to P9).

When a bridge connects, its two brokers swap their retained messages. The older message can end up on a broker where no
peer reads the topic, and the peers at the other broker see nothing wrong. They therefore publish a topic once more
whenever a swap may have happened: after the topic changed, after they connected, and after a message was replayed.

Every rebroadcast reaches all subscribers, so the fleet shares a rate limit for each topic. Its state is a *stamp* in
the retained message, where even a peer without a local replica finds it. The stamp also distinguishes a new
rebroadcast from a message that a bridge replays.
"""

import math
from collections import defaultdict
from dataclasses import dataclass, field
from random import Random
from typing import Annotated

import msgspec
from msgspec import Meta, Struct

from tars_settings.limits import MAX_CONTENT_BYTES, MAX_JOURNAL_BYTES
from tars_settings.protocol.events import Now, Received
from tars_settings.protocol.gossip.repair import Schedule
from tars_settings.protocol.signed_lines import join_lines, parse_json
from tars_settings.protocol.store import JournalStore

CHANGE_DELAY_S = 20.0
"""The delay before a changed topic is rebroadcast (P6)."""
PRECAUTION_DELAY_S = 45.0
"""The delay before a rebroadcast after this peer has connected, or a bridge has replayed a message (P7).

One rebroadcast serves all peers that reconnect meanwhile.
"""
ECHO_S = 10.0
"""How long further copies of a message count as duplicates from the broker, not as replays by a bridge."""
BURST = 5
"""How many rebroadcasts of a topic the rate limit allows without a pause (P9)."""
EARLY_REBROADCASTS = 10
EARLY_INTERVAL_S = 600
"""The rate limit's interval for the first `EARLY_REBROADCASTS` after a change.

It is shorter than `INTERVAL_S`, because a broker may not have written the change to disk yet.
"""
INTERVAL_S = 3600
MAX_REMEMBERED_STAMPS = 8
MAX_STAMP_BYTES = 200

_Number = Annotated[int, Meta(ge=0, lt=2**53)]


class Stamp(Struct, frozen=True):
    """The last line of a rebroadcast (P8). It is not a signed line, so readers of all versions skip it."""

    count: _Number = msgspec.field(name="rebroadcast")
    """The number of rebroadcasts since the topic changed, up to `EARLY_REBROADCASTS`."""
    next: _Number
    """The Unix timestamp from which the rate limit allows the next rebroadcast."""
    id: _Number
    """A random number that distinguishes concurrent rebroadcasts."""

    def wait_s(self, unix_s: float) -> float:
        """Return the time until the next rebroadcast is allowed.

        A wait of more than one interval can only come from a wrong clock, so the result is then 0.
        """
        wait_s = self.next - unix_s
        return wait_s if 0 < wait_s <= _interval_s(self.count) else 0.0

    def advance(self, unix_s: float, random: Random) -> Stamp:
        """Return the stamp of the next rebroadcast."""
        count = min(self.count + 1, EARLY_REBROADCASTS)
        now, interval_s = int(unix_s), _interval_s(count)
        start = max(min(self.next, now), now - (BURST - 1) * interval_s)
        return Stamp(count, max(0, start + interval_s), random.getrandbits(24))


_UNSTAMPED = Stamp(0, 0, 0)


def _interval_s(count: int) -> int:
    return EARLY_INTERVAL_S if count < EARLY_REBROADCASTS else INTERVAL_S


@dataclass
class _Topic:
    """What a peer remembers about the rebroadcasts of one topic."""

    stamp: Stamp = _UNSTAMPED
    """The state of the rate limit."""
    seen: dict[Stamp, float] = field(default_factory=dict)
    """When each of the latest stamps first arrived, on the monotonic clock."""
    has_changed: bool = False
    """Whether the scheduled rebroadcast follows a change, which exempts it from the rate limit."""
    has_answered_unstamped: bool = False
    """Whether a message without a stamp has caused a rebroadcast since the last stamp arrived."""
    sent_bytes: float = math.inf
    """The size of this peer's last stamped rebroadcast, until the broker echoes it."""
    max_bytes: float = MAX_JOURNAL_BYTES
    """The payload size above which a rebroadcast is sent without its stamp, so that the broker accepts it."""
    lacks_room: bool = False
    """Whether this peer's last rebroadcast omitted the stamp."""

    def record(self, stamp: Stamp | None, now_s: float) -> None:
        """Adopt the stamp of the latest message. A message without one resets the rate limit."""
        if stamp:
            self.stamp, self.has_answered_unstamped = stamp, False
            self.seen.setdefault(stamp, now_s)
            if len(self.seen) > MAX_REMEMBERED_STAMPS:
                del self.seen[next(iter(self.seen))]
        elif not self.lacks_room:
            self.stamp = _UNSTAMPED


class Rebroadcasts:
    """Decides when a peer publishes a topic that its own broker already retains."""

    def __init__(self, random: Random) -> None:
        self._random = random
        self._schedule = Schedule(random)
        self._topics: defaultdict[str, _Topic] = defaultdict(_Topic)
        self.replays = 0
        """How often the trust document arrived live without a new stamp, as it does when a bridge connects."""

    @property
    def next_s(self) -> float:
        """When the next rebroadcast is due."""
        return self._schedule.next_s

    def on_changed(self, topic: str, now_s: float) -> None:
        """Schedule the rebroadcast of a topic that changed while the peer was connected (P6)."""
        state = self._topics[topic]
        state.has_changed, state.lacks_room = True, False
        self._schedule.cancel(topic)
        self._schedule.plan(topic, now_s, CHANGE_DELAY_S)

    def on_connected(self, store: JournalStore, now_s: float) -> None:
        """Schedule a rebroadcast of every topic, because the broker may have restarted with old messages (P7)."""
        # Discard the rebroadcasts that fell due during the outage. Otherwise all peers would send theirs at once.
        self._schedule.take_due(now_s)
        for topic in filter(store.lines, (store.topics.trust, *store.journal_topics())):
            self._schedule.plan(topic, now_s, PRECAUTION_DELAY_S)

    def on_received(self, message: Received, store: JournalStore, now_s: float) -> None:
        """Read a message's stamp. Another peer's rebroadcast cancels ours, and a replay schedules one (P7)."""
        topic = message.topic
        if not store.replicates(topic) or store.topics.is_manifest(topic):
            return
        content = store.cipher.decrypt(topic, message.payload)
        if not content:
            return
        state = self._topics[topic]
        last_line = content[-MAX_STAMP_BYTES:].rpartition(b"\n")[2]
        stamp = parse_json(last_line, Stamp)
        first_seen_s = state.seen.get(stamp) if stamp else None
        state.record(stamp, now_s)
        if message.retained:
            return
        has_new_stamp = stamp is not None and first_seen_s is None
        if topic == store.topics.trust and not has_new_stamp:
            self.replays += 1
        if len(message.payload) == state.sent_bytes:
            state.sent_bytes = math.inf
        self._reschedule(topic, stamp, first_seen_s, now_s)

    def _reschedule(self, topic: str, stamp: Stamp | None, first_seen_s: float | None, now_s: float) -> None:
        """React to a live message. *first_seen_s* is when its stamp arrived before, if it did."""
        state = self._topics[topic]
        if first_seen_s is not None:
            is_replay = now_s > first_seen_s + ECHO_S
            if is_replay:
                self._schedule.plan(topic, now_s, PRECAUTION_DELAY_S)
        elif topic in self._schedule.topics:
            self._schedule.cancel(topic, now_s)
            # `cancel` does nothing if the rebroadcast was planned only recently. Clear `has_changed` only if the
            # rebroadcast is gone, because a pending one needs that flag to bypass the rate limit.
            if topic not in self._schedule.topics:
                state.has_changed = False
        elif stamp is None and not state.has_answered_unstamped and not state.lacks_room:
            # This may be an old message that a bridge between brokers has sent again, so publish our copy. Do so only
            # once, or two peers could answer each other's unstamped messages forever.
            state.has_answered_unstamped = True
            self._schedule.plan(topic, now_s, PRECAUTION_DELAY_S)

    def on_outdated(self, topic: str) -> None:
        """Note that an outdated message has arrived, so that the next unstamped one schedules a rebroadcast again.

        That next message may look like a repair, but come from two bridged brokers that swap their messages a second
        time (P7).
        """
        if state := self._topics.get(topic):
            state.has_answered_unstamped = False

    def on_denied(self, topic: str, now_s: float) -> None:
        """Retry a denied rebroadcast without its stamp, which may have exceeded the broker's size limit."""
        state = self._topics.get(topic)
        if state and state.sent_bytes <= state.max_bytes:
            state.max_bytes = state.sent_bytes - MAX_STAMP_BYTES
            self.on_changed(topic, now_s)

    def take_due(self, now: Now) -> list[str]:
        """Remove and return the topics to rebroadcast now. Those that the rate limit holds back are rescheduled."""
        due = []
        for topic in self._schedule.take_due(now.s):
            state = self._topics[topic]
            wait_s = 0.0 if state.has_changed else state.stamp.wait_s(now.unix_s)
            if wait_s:
                # Postpone the rebroadcast until the rate limit allows it. `plan` makes it uncancellable for half of the
                # delay, so subtract that half: another peer's rebroadcast after `wait_s` must cancel ours.
                self._schedule.plan(topic, now.s + wait_s - PRECAUTION_DELAY_S / 2, PRECAUTION_DELAY_S)
            else:
                state.has_changed = False
                due.append(topic)
        return due

    def create_payload(self, topic: str, store: JournalStore, now: Now) -> bytes:
        """Return the message that rebroadcasts a topic, and count it towards the rate limit."""
        state = self._topics[topic]
        state.stamp = state.stamp.advance(now.unix_s, self._random)
        content = join_lines(store.lines(topic)) + b"\n" + msgspec.json.encode(state.stamp)
        payload = store.cipher.encrypt(topic, content)
        state.lacks_room = len(payload) > state.max_bytes or len(content) > MAX_CONTENT_BYTES
        state.sent_bytes = math.inf if state.lacks_room else len(payload)
        return store.payload(topic) if state.lacks_room else payload
