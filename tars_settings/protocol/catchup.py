"""Reading everything that the broker has stored (PROTOCOL section 6)."""

from collections.abc import Iterator, Mapping
from enum import Enum

from tars_settings.protocol.events import OtherReceived, Received, Subscribe, Subscribed
from tars_settings.protocol.lines import VERSION
from tars_settings.protocol.store import JournalStore

TIMEOUT_S = 5.0
"""How long a pass may go without progress (R4)."""
MAX_DURATION_S = 300.0
"""How long a pass may last in total, so that a broker that never stops sending cannot prolong it forever (R4)."""
TOPICS_PER_PACKET = 8


class Pass(Enum):
    """What a catch-up reads, and what follows from it.

    =====  =============================  ==============================  =================================
    Pass   reads                          next pass over everything       publishes changes once more (P6)
    =====  =============================  ==============================  =================================
    FIRST  everything after a connection  in a minute                     after five minutes, if it had
           began, and waits for the       (a cluster can be behind)       older ones on its disk
           trust document (R4)
    ALL    everything                     in ten minutes, or in one if    after 20 seconds
                                          something was missing
    SOME   the topics of an own push      unchanged                       after 20 seconds
    =====  =============================  ==============================  =================================
    """

    FIRST, ALL, SOME = range(3)


class CatchUp:
    """One pass over the trust document and all journals.

    Messages go to a copy of the peer's store. The copy replaces the original when the pass ends, so settings change at
    most once (R6), and a new trust document takes effect together with the journals that belong to it (T4).

    A broker does not say when it has sent all stored messages, but it sends them in order. So the pass ends by
    requesting the trust document again: if no other stored message arrives before it, everything has arrived (R3).
    """

    def __init__(self, kind: Pass, store: JournalStore, now_s: float, known: Mapping[str, frozenset[str]] = {}) -> None:
        """Read all topics except *known* ones, whose lines on the broker are given."""
        self.kind = kind
        self.store = store
        self.started_s = self.progress_s = now_s
        self.has_read_everything = False
        self.known = known
        self.shown = dict(self.known)
        """The ids of the lines that the broker has on each topic."""
        self.denied: dict[str, str] = {}
        """Topics that the broker does not let this process read, and what to do about it."""
        self.has_foreign_trust = False
        """Whether the broker has a trust document that the fleet key does not decrypt (P5)."""
        self._requested = set(self.known)
        self._unanswered: set[str] = set()
        self._has_trust_arrived = False
        """Whether the trust document arrived after all subscriptions had been answered."""
        self._awaits_trust_again = False
        """Whether the trust document was requested again, to find out if everything has arrived."""
        self._was_disturbed = False
        """Whether another stored message has arrived since that request."""

    @property
    def deadline_s(self) -> float:
        """When the pass ends unless it makes progress first."""
        return min(self.progress_s + TIMEOUT_S, self.started_s + MAX_DURATION_S)

    @property
    def is_truncated(self) -> bool:
        """Whether retained messages may be missing if the pass ends at its deadline.

        Without a readable trust document, the broker has no end marker to send (R3), and silence marks the end.
        """
        is_end_marker_due = self.store.topics.trust in self.shown
        is_still_sending = self.deadline_s < self.progress_s + TIMEOUT_S
        return not self.has_read_everything and (bool(self._unanswered) or is_end_marker_due or is_still_sending)

    @property
    def lacks_trust(self) -> bool:
        """Whether the broker has no trust document, or an older one than this peer."""
        trust = self.store.topics.trust
        return not self._unanswered and not self.has_foreign_trust and lacks_lines(self.store, trust, self.shown)

    @property
    def is_complete(self) -> bool:
        """Whether everything was read, including the trust document that the journals were written under (R4)."""
        return self.has_read_everything and not (self.kind is Pass.FIRST and self.store.missing_trust())

    def next_subscriptions(self) -> Iterator[Subscribe]:
        """Yield what to subscribe to now (R2, R3)."""
        trust = self.store.topics.trust
        new = [topic for topic in (trust, *self.store.journal_topics()) if topic not in self._requested]
        if new:
            self._requested.update(new)
            self._unanswered.update(new)
            self._has_trust_arrived = self._awaits_trust_again = self.has_read_everything = False
            if trust in new:
                # It arrives before the answer to the next packet. So a late one is never taken for a missing one.
                yield Subscribe((trust,))
                new.remove(trust)
            new.append(trust)
            yield from (Subscribe(tuple(new[i : i + TOPICS_PER_PACKET])) for i in range(0, len(new), TOPICS_PER_PACKET))
        elif self._has_trust_arrived and not (self._awaits_trust_again or self.has_read_everything):
            self._awaits_trust_again, self._was_disturbed = True, False
            yield Subscribe((trust,))

    def on_subscribed(self, event: Subscribed, now_s: float) -> None:
        """Note the broker's answer. A denied topic is not waited for."""
        if not self._unanswered.isdisjoint(event.topics):
            self.progress_s = now_s
        self._unanswered.difference_update(event.topics)
        self.denied.update({topic: event.advice for topic in event.denied if topic in self._requested})

    def on_other_received(self, event: OtherReceived, now_s: float) -> None:
        """Note a message that is not for the store."""
        self._note_progress(now_s, is_retained=event.retained)
        self._was_disturbed |= event.retained

    def _note_progress(self, now_s: float, *, is_retained: bool) -> None:
        """Postpone the deadline if something that the pass waits for can be queued behind a message (R4)."""
        if not self.has_read_everything and (is_retained or self._unanswered or self._awaits_trust_again):
            self.progress_s = now_s

    def on_received(self, event: Received, now_s: float) -> None:
        """Merge a message into the copy of the store."""
        self._note_progress(now_s, is_retained=event.retained)
        ids = self.store.add(event.topic, event.payload)
        if event.retained or event.topic not in self._unanswered:
            # Other messages are repeated after the answer, if the broker stored them.
            note_lines(self.shown, event.topic, ids)
        if event.topic != self.store.topics.trust:
            self._was_disturbed |= event.retained
            return
        is_readable = ids or not event.payload or self.store.cipher.decrypt(event.topic, event.payload)
        self.has_foreign_trust = not is_readable
        if self._awaits_trust_again and event.retained:
            self._awaits_trust_again = False
            self.has_read_everything = not self._was_disturbed
        self._has_trust_arrived = bool(ids) and not self._unanswered

    def lost_topics(self) -> list[str]:
        """Return the topics of which the broker has lost something (P1, P2).

        If the pass ended early, a message that did not arrive may still be on its way, and newer than ours.
        """
        return [
            topic
            for topic in (self.store.topics.trust, *self.store.journal_topics())
            if topic not in self.known
            if topic in self.shown
            or (self.has_read_everything and topic not in self.denied)
            or (self.has_foreign_trust and topic == self.store.topics.trust)
            if lacks_lines(self.store, topic, self.shown)
        ]


def note_lines(shown: dict[str, frozenset[str]], topic: str, ids: frozenset[str]) -> None:
    """Note which lines the broker shows on a topic. Garbage needs no memory, however many topics a broker invents."""
    shown.pop(topic, None)
    if ids:
        shown[topic] = ids


def lacks_lines(store: JournalStore, topic: str, shown: Mapping[str, frozenset[str]]) -> bool:
    """Return whether this peer has a line for a topic that the broker does not show there (P1, P2).

    Lines of later versions are left to the peers that know them.
    """
    ids = shown.get(topic, frozenset())
    return any(line.id not in ids for line in store.lines(topic) if line.version == VERSION)
