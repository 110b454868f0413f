"""A peer: the state machine that keeps the journals of a process equal to those of its fleet (PROTOCOL sections 6, 7).

`handle(event, now)` takes what happened, changes the state, and returns what to do: subscribe, publish, save, or
compute the settings again. The caller carries out these effects in their order. The peer has no thread, clock or
socket.

A *session* is one connection to a broker. It begins with a *catch-up*: the peer subscribes to the trust document and
to all journals, collects them in a copy of its store, and puts the copy in force when everything has arrived. So
settings change once, however many messages there are, and never by a half-read state. Catch-ups are repeated every
ten minutes. Between them, each message takes effect at once.

A broker can lose messages. So the peer compares what the broker *shows* on a topic with what it has itself. If a line
is missing there, the peer plans a *repair*: it waits for a random time, because all other peers notice the same, and
publishes what it has, unless another peer was faster.

Messages can arrive in any order and more than once. `JournalStore` has the same result for each order.
"""

import math
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping
from random import Random

from tars_settings.protocol.catchup import CatchUp, Pass, lacks_lines, note_lines
from tars_settings.protocol.crypto import FleetKey
from tars_settings.protocol.events import (
    CatchUpRequested,
    Connected,
    Disconnected,
    Effect,
    Event,
    Now,
    OtherReceived,
    Publish,
    PublishDenied,
    Received,
    Save,
    ScopesAdded,
    SettingsChanged,
    Subscribe,
    Subscribed,
    TakenBack,
    Written,
)
from tars_settings.protocol.lines import join_lines
from tars_settings.protocol.merge import Assignment, Period, effective
from tars_settings.protocol.names import Topics
from tars_settings.protocol.repair import Schedule
from tars_settings.protocol.store import JournalStore
from tars_settings.protocol.temporary import TemporaryValues

CATCH_UP_INTERVAL_S = 600.0
RETRY_INTERVAL_S = 60.0
"""When to catch up again if the last time ended before everything had been read, or was the first one on a connection.

After a failure, a cluster of brokers can show an old state for a while.
"""
FIRST_RETRY_S = 5.0
"""When to repeat a truncated catch-up, unless the previous one was truncated too."""
TRUNCATED = (
    "reading from the broker timed out, so settings or workers may be missing: check the network and the broker's load"
)
TIMES = "/times"
"""The end of the name under which the times of temporary values are stored beside a journal. No release takes it for a
topic."""
REPETITION_DELAY_S = 20.0
"""When to publish a changed topic once more (P6)."""
LATE_REPETITION_DELAY_S = 300.0
"""After a change that happened while this peer was away. Most others have known it for long."""


class Session:
    """The state of one connection to a broker."""

    def __init__(self, catch_up: CatchUp) -> None:
        self.catch_up: CatchUp | None = catch_up
        self.next_catch_up_s = math.inf
        self.shown: dict[str, frozenset[str]] = {}
        """The ids of the lines that the broker has on each topic."""
        self.denied: dict[str, str] = {}
        self.had_foreign_trust = False
        """Whether nobody replaced a trust document that the fleet key does not decrypt."""
        self.unanswered_repairs: set[str] = set()
        """Topics to publish again when the broker answers. It may have the repair of another peer on its way (P1)."""


class Peer:
    """Keeps the journals of some scopes equal to those of all other peers."""

    def __init__(self, fleet_key: FleetKey, topics: Topics, scopes: Iterable[str], random: Random) -> None:
        self.store = JournalStore(fleet_key, topics, scopes)
        """The journals in force. They do not change while the peer catches up."""
        self.completed_catch_ups = 0
        """How many catch-ups have ended, including truncated ones."""
        self.is_truncated = False
        """Whether the last catch-up timed out before the broker had sent everything (R4)."""
        self.repaired_topics: set[str] = set()
        """Topics that this peer has published again, because the broker had lost something."""
        self.forged_messages = 0
        """How many messages on its topics were damaged, or not signed by a writer."""
        self._random = random
        self._temporary = TemporaryValues()
        self._repairs = Schedule(random)
        self._repetitions = Schedule(random)
        """Changed topics, which are published once more. A bridge that connects can have swapped old and new messages,
        and then the other broker shows the old ones (P6)."""
        self._session: Session | None = None
        self._overwritten: dict[str, bytes] = {}
        """What topics had before this process wrote a message that the broker has not shown yet (W5)."""

    def load(self, messages: Mapping[str, bytes], now: Now) -> None:
        """Begin with the messages that are stored on disk."""
        self.store.load(messages)
        for topic in messages:
            if topic.endswith(TIMES):
                self._temporary.load(messages[topic], now)
        self._temporary.track(self.store, now)
        self._temporary.end(now)

    @property
    def is_connected(self) -> bool:
        """Whether there is a connection to a broker."""
        return self._session is not None

    @property
    def is_catching_up(self) -> bool:
        """Whether the peer is reading everything that the broker has."""
        return self._session is not None and self._session.catch_up is not None

    @property
    def progress_s(self) -> float:
        """When the current catch-up last made progress, on the monotonic clock. Minus infinity if there is none."""
        return self._session.catch_up.progress_s if self._session and self._session.catch_up else -math.inf

    @property
    def next_timer_s(self) -> float:
        """When to send the next TimerElapsed, on the monotonic clock."""
        session = self._session
        if session is None:
            return self._temporary.next_end_s
        if session.catch_up:
            return min(self._temporary.next_end_s, self._repairs.next_s, session.catch_up.deadline_s)
        return min(self._temporary.next_end_s, self._repairs.next_s, self._repetitions.next_s, session.next_catch_up_s)

    @property
    def ended(self) -> frozenset[Period]:
        """The temporary values whose time is over."""
        return frozenset(self._temporary.ended)

    @property
    def confirmed_store(self) -> JournalStore:
        """The journals in force, without what this process wrote and the broker has not shown yet."""
        if not self._overwritten:
            return self.store
        store = self.store.copy()
        for topic, payload in self._overwritten.items():
            store.reset(topic, payload)
        return store

    def assignments(self, scopes: Iterable[str]) -> list[Assignment]:
        """Return the assignments that count in some scopes, the weakest scope first, as `merge` expects them."""
        return self.store.assignments(scopes, self._temporary.ended)

    def ended_early(self) -> list[Assignment]:
        """Return the temporary values that would apply if the clock had never been wrong, scope after scope."""
        early = self._temporary.ended_early
        scopes = sorted({period.scope for period in early})
        present = effective(self.store.assignments(scopes, self._temporary.ended - early))
        return [a for a in present if Period(a.scope, a.at, a.for_s) in early]

    def messages(self, topics: Iterable[str]) -> dict[str, bytes]:
        """Return the messages of these topics, to store them on disk, and the times of their temporary values.

        A push that the broker may not have is left out. Otherwise the next command would publish an interrupted push.
        """
        payloads = {topic: self._overwritten.get(topic, self._payload(topic)) for topic in topics}
        for topic in [topic for topic in payloads if topic != self.store.topics.trust]:
            payloads[topic + TIMES] = self._temporary.encode(self.store.topics.scope(topic))
        return {topic: payload for topic, payload in payloads.items() if payload}

    def is_stored(self, topic: str) -> bool:
        """Return whether the broker has everything that this peer has for a topic (W5)."""
        session = self._session
        return session is not None and not lacks_lines(self.store, topic, session.shown)

    def denials(self, scope: str = "") -> list[str]:
        """Return why the broker does not send everything, or all journals of a scope. Each reason is one sentence."""
        start = f"{self.store.topics.prefix}/{scope}/" if scope else ""
        topics: defaultdict[str, list[str]] = defaultdict(list)
        for topic, advice in sorted(self._session.denied.items()) if self._session else ():
            if topic.startswith(start):
                topics[advice].append(topic)
        return [
            f"the broker denies {denied[0]}{f' and {len(denied) - 1} more' if denied[1:] else ''}: {advice}"
            for advice, denied in topics.items()
        ]

    @property
    def key_problem(self) -> str:
        """Why this peer must not write with its fleet key. Empty if it may."""
        session, trust = self._session, self.store.topics.trust
        if self.store.is_key_replaced:
            return "your fleet key was replaced: set TARS_SETTINGS_FLEET_KEY to the new one"
        if session and session.had_foreign_trust and not self.is_stored(trust):
            return (
                f"{trust} is encrypted with another fleet key. If yours was replaced, set TARS_SETTINGS_FLEET_KEY to "
                "the new one. If another fleet uses this broker, set TARS_SETTINGS_PREFIX to other topics. If somebody "
                "has damaged the message, start a worker: it repairs that"
            )
        return ""

    def problems(self, now: Now) -> list[str]:
        """Return what an operator should know about the fleet's messages, one sentence for each problem."""
        session, trust = self._session, self.store.topics.trust
        if session is None:
            return []
        result = self.denials()
        if self.is_truncated:
            result.append(TRUNCATED)
        if key_problem := self.key_problem:
            return [*result, key_problem]  # Without the right key, every message looks damaged.
        if self.store.trust.document is None and session.catch_up is None:
            result.append(
                f"the broker has no valid trust document on {trust}: check its address and the fleet key. If it has "
                "lost its data, a member that was connected before restores them. A bridge must keep retained messages"
            )
        if missing := self.store.missing_trust():
            result.append(
                f"version {missing[0]} of the trust document is missing, which {missing[1]} has used: "
                "start a worker or an operator's command that has it"
            )
        for topic in self._repairs.frequent(now.s):
            result.append(f"{topic} is damaged again and again: find out who writes to it")
        return result

    def handle(self, event: Event, now: Now) -> list[Effect]:
        """Process an event and all timers that have ended. Return the effects to carry out."""
        effects = [*self._react(event, now), *self._catch_up(now), *self._repair(now)]
        if self._temporary.end(now):  # with every event, because somebody can have corrected the clock
            effects.append(SettingsChanged())
        return effects

    def _react(self, event: Event, now: Now) -> Iterator[Effect]:
        match event:
            case Connected():
                self._session = Session(CatchUp(Pass.FIRST, self.store.copy(), now.s))
                self._repairs.cancel_all()
            case Disconnected():
                self._session = None
            case Subscribed() if self._session:
                yield from self._on_subscribed(event, self._session, now)
            case Received() | OtherReceived() if self._session:
                yield from self._receive(event, self._session, now)
            case PublishDenied() if self._session and not self._session.catch_up:
                # Everything is published again after a catch-up. The access rules may be repaired until then.
                self._session.next_catch_up_s = min(self._session.next_catch_up_s, now.s + RETRY_INTERVAL_S)
            case Written():
                yield from self._write(event, now)
            case TakenBack():
                self._take_back(event, now)
                yield SettingsChanged()
            case ScopesAdded(scopes, messages):
                self.store = self.store.copy(scopes)
                self.load(messages, now)
                self._start_catch_up(now, scopes, messages)
            case CatchUpRequested(topics):
                self._start_catch_up(now, topics=topics)

    def _on_subscribed(self, event: Subscribed, session: Session, now: Now) -> Iterator[Effect]:
        if session.catch_up:
            session.catch_up.on_subscribed(event, now.s)
            return
        for topic in session.unanswered_repairs.intersection(event.topics):
            session.unanswered_repairs.remove(topic)
            if not self.is_stored(topic):
                yield from self._publish_again(topic, self.store)

    def _start_catch_up(
        self,
        now: Now,
        scopes: Iterable[str] = (),
        messages: Mapping[str, bytes] | None = None,
        topics: Collection[str] = (),
    ) -> None:
        """Begin a new pass, over some topics or over all. It continues with what an unfinished one has read."""
        known: dict[str, frozenset[str]] = {}
        if topics and self._session and not (self._session.catch_up or self._session.denied or self.is_truncated):
            known = dict.fromkeys(self.store.journal_topics(), frozenset()) | self._session.shown
            lost = (*self._repairs.topics, *self._session.unanswered_repairs)
            for topic in (self.store.topics.trust, *topics, *lost):
                known.pop(topic, None)
        if self._session:
            unfinished = self._session.catch_up
            store = (unfinished.store if unfinished else self.store).copy(scopes)
            store.load(messages or {})
            is_first = unfinished is not None and unfinished.kind is Pass.FIRST
            kind = Pass.FIRST if is_first else Pass.SOME if known else Pass.ALL
            self._session.catch_up = CatchUp(kind, store, now.s, known)
            if unfinished:  # Restarts must not extend the limit on the total duration.
                self._session.catch_up.started_s = unfinished.started_s
            self._repairs.cancel_all()

    def _receive(self, event: Received | OtherReceived, session: Session, now: Now) -> Iterator[Effect]:
        if isinstance(event, OtherReceived):
            if session.catch_up:
                session.catch_up.on_other_received(event, now.s)
            return
        if session.catch_up is None and event.topic == self.store.topics.trust:
            candidate = self.store.copy()
            candidate.add(event.topic, event.payload)
            if candidate.trust != self.store.trust:
                self._start_catch_up(now)  # R5: the journals are read again before the document takes effect.
        if session.catch_up:
            session.catch_up.on_received(event, now.s)
            return
        store = self.store.copy()
        ids = store.add(event.topic, event.payload)
        note_lines(session.shown, event.topic, ids)
        self.forged_messages += bool(event.payload and not ids and not self.key_problem)
        if changed := self._put_in_force(store, now):
            self._repetitions.cancel(event.topic)
            self._repetitions.plan(event.topic, now.s, REPETITION_DELAY_S)
            yield SettingsChanged()
            yield Save(tuple(changed), self._temporary.has_new)
        if self.is_stored(event.topic):
            self._repairs.cancel(event.topic)
            self._repetitions.cancel(event.topic, now.s)
        else:
            self._repairs.plan(event.topic, now.s)

    def _payload(self, topic: str) -> bytes:
        return self.store.payload(topic) if self.store.lines(topic) else b""

    def _write(self, written: Written, now: Now) -> Iterator[Effect]:
        """Publish a message of this process. A trust document takes effect when the broker returns it (T4)."""
        if written.topic != self.store.topics.trust:
            store = self.store.copy()
            store.add_lines(written.topic, written.lines)
            self._overwritten.setdefault(written.topic, self._payload(written.topic))
            self._put_in_force(store, now)
            yield SettingsChanged()
        if self._session:
            if self._session.catch_up:
                self._session.catch_up.store.add_lines(written.topic, written.lines)
            yield Publish(written.topic, self.store.cipher.encrypt(written.topic, join_lines(written.lines)))

    def _take_back(self, message: TakenBack, now: Now) -> None:
        store = self.store.copy()
        store.reset(message.topic, message.payload)
        self._put_in_force(store, now)
        if self._session and self._session.catch_up:
            self._session.catch_up.store.reset(message.topic, message.payload)

    def _put_in_force(self, store: JournalStore, now: Now) -> list[str]:
        """Replace the store by a changed copy, and return the topics that changed."""
        changed = store.changes_since(self.store)
        self.store = store
        if changed:
            self._temporary.track(store, now)
        return changed

    def _catch_up(self, now: Now) -> Iterator[Effect]:
        """Continue to read everything that the broker has, or begin again when it is time."""
        session = self._session
        if session is None:
            return
        if now.s >= session.next_catch_up_s and session.catch_up is None:
            self._start_catch_up(now)
        if (catch_up := session.catch_up) is None:
            return
        yield from catch_up.next_subscriptions()
        if catch_up.is_complete or now.s >= catch_up.deadline_s:
            yield from self._end_catch_up(catch_up, session, now)
            if now.s >= session.next_catch_up_s:  # The pass has read only some topics.
                yield from self._catch_up(now)

    def _end_catch_up(self, catch_up: CatchUp, session: Session, now: Now) -> Iterator[Effect]:
        """Put everything in force that was read, and plan the repair of what the broker has lost."""
        session.catch_up = None
        is_first = catch_up.kind is Pass.FIRST
        is_settled = catch_up.has_read_everything and not catch_up.denied and not is_first
        interval_s = CATCH_UP_INTERVAL_S if is_settled else RETRY_INTERVAL_S
        if catch_up.is_truncated and not self.is_truncated:
            interval_s = FIRST_RETRY_S
        self.is_truncated = catch_up.is_truncated
        if catch_up.kind is not Pass.SOME or self.is_truncated:
            session.next_catch_up_s = now.s + interval_s * (0.9 + 0.2 * self._random.random())
        session.shown, session.denied = catch_up.shown, catch_up.denied
        session.had_foreign_trust = catch_up.has_foreign_trust
        self.completed_catch_ups += 1
        former = self.store
        if changed := self._put_in_force(catch_up.store, now):
            for topic in changed:
                if not is_first:
                    self._repetitions.plan(topic, now.s, REPETITION_DELAY_S)
                elif former.lines(topic):  # An empty disk does not show that anything changed.
                    self._repetitions.plan(topic, now.s, LATE_REPETITION_DELAY_S)
            yield SettingsChanged()
        self._overwritten = {topic: old for topic, old in self._overwritten.items() if not self.is_stored(topic)}
        # Everything is saved again, because the disk may have lost something. Messages that it has are not written.
        topics = [topic for topic in self.store.journal_topics() if topic not in catch_up.known]
        yield Save((self.store.topics.trust, *topics), bool(changed) and self._temporary.has_new)
        self._repairs.cancel_all()
        for topic in catch_up.lost_topics():
            self._repairs.plan(topic, now.s)

    def _repair(self, now: Now) -> Iterator[Effect]:
        """Publish again what the broker has lost."""
        session, trust = self._session, self.store.topics.trust
        if session is None:
            return
        store = self.store
        if session.catch_up:
            # Peers need the trust document to finish catching up, so it is restored at once (P2).
            store = session.catch_up.store
            if session.catch_up.lacks_trust:
                self._repairs.plan(trust, now.s)
            else:
                self._repairs.cancel(trust)
        for topic in self._repairs.take_due(now.s):
            if session.catch_up:
                yield from self._publish_again(topic, store)
            else:
                session.unanswered_repairs.add(topic)
                yield Subscribe((topic,))
        if not session.catch_up:
            for topic in filter(store.lines, self._repetitions.take_due(now.s)):
                yield from self._publish_again(topic, store)

    def _publish_again(self, topic: str, store: JournalStore) -> Iterator[Effect]:
        if not store.is_key_replaced:  # Nobody else could read the message, except a thief of the old key.
            if not self.is_stored(topic):
                self.repaired_topics.add(topic)
            yield Publish(topic, store.payload(topic))
