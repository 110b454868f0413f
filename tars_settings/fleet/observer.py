"""The workers, schemas and scopes of a fleet, as an operator's process receives them."""

import time
from collections import deque
from collections.abc import Collection, Iterable, Mapping
from itertools import takewhile

from msgspec import Struct
from msgspec.structs import replace

from tars_settings.connection.client import Client
from tars_settings.connection.handler import ClientHandler
from tars_settings.fleet.history.journals import Journals, LocalHistory
from tars_settings.fleet.snapshot.index import WorkerIndex
from tars_settings.fleet.snapshot.snapshot import FleetSnapshot
from tars_settings.fleet.snapshot.workers import Worker as Worker  # Earlier releases had it here.
from tars_settings.protocol.crypto import ReplyKey
from tars_settings.protocol.events import Publish, Received
from tars_settings.protocol.query import Answer, open_answer
from tars_settings.protocol.status import hash_schema, parse_status
from tars_settings.protocol.store import JournalStore

MAX_MESSAGES = 50_000
"""Any member of the fleet can invent workers. More than that are left out, and `problems` says so."""
MAX_SILENCE_S = 1_500
"""Workers report every ten minutes."""
MAX_NAMES = 5


class Departure(Struct, frozen=True):
    """A worker process that went offline or was replaced by a new process."""

    at_s: float
    """When this process noticed, on the monotonic clock."""
    worker: Worker
    """The worker with its last status before it left."""
    is_clean: bool
    """Whether the worker announced a clean exit. If so, its status covers every push that it received (H6)."""


class Observer(ClientHandler):
    """Receives what workers publish. All of it is unsigned: it helps people, and nothing else depends on it."""

    def __init__(self, client: Client, memory: LocalHistory) -> None:
        self.client = client
        self._memory = memory
        memory.log.follow(client.peer.confirmed_store)
        self._cipher = client.peer.store.cipher
        self._topics = client.peer.store.topics
        self._workers: dict[str, Worker] = {}
        """By the topics of their reports."""
        self._schemas: dict[str, bytes] = {}
        self._snapshot = FleetSnapshot(
            Journals(client.peer.store, client.peer.ended, memory, self._now), WorkerIndex(self._topics, (), {})
        )
        """The result of the last `look`."""
        self._has_news = False
        """Whether a worker has reported something since then."""
        self._is_full = False
        self._new_scopes: set[str] = set()
        self.mailbox = ReplyKey()
        """Where workers send their answers to this process."""
        self.answers: dict[str, Answer | None] = {}
        """The answers by the id of the question, and None as long as there is none."""
        self.silent: dict[str, Worker] = {}
        """Workers that have not answered in time, with their last report, by the id of the question. They are asked
        again after their answer, or after their next report."""
        self._departures: deque[Departure] = deque(maxlen=MAX_MESSAGES)
        self._clock_errors_s: dict[str, float] = {}
        """How far the clocks of workers that have just reported are ahead of this one, by the worker's name."""

    def _now(self) -> float:
        return self.client.runtime.clock.time()

    def snapshot(self) -> FleetSnapshot:
        """Return what is known at this moment. Until something changes, this is the same object."""
        with self.client.signal.lock:
            peer, pushes, reports = self.client.peer, self._snapshot.pushes, self._snapshot.reports
            if (pushes.store, pushes.ended) != (peer.store, peer.ended):
                pushes = Journals(peer.store, peer.ended, self._memory, self._now)
            if self._has_news:
                reports, self._has_news = WorkerIndex(self._topics, self._workers.values(), self._schemas), False
            if (pushes, reports) != (self._snapshot.pushes, self._snapshot.reports):
                self._snapshot = FleetSnapshot(pushes, reports)
            return self._snapshot

    @property
    def store(self) -> JournalStore:
        """The journals that this process has now."""
        with self.client.signal.lock:
            return self.client.peer.store

    def left_since(self, start_s: float) -> list[Worker]:
        """Return the workers that went offline or restarted after a time, with their reports before that.

        The time is one on the monotonic clock.
        """
        return [departure.worker for departure in self.departures(start_s)]

    def departures(self, since_s: float) -> list[Departure]:
        """Return the departures after a time on the monotonic clock, oldest first."""
        with self.client.signal.lock:
            return [*takewhile(lambda departure: departure.at_s > since_s, reversed(self._departures))][::-1]

    def problems(self) -> list[str]:
        """Return why the reports do not show the whole truth, one sentence for each reason."""
        full = f"the fleet has more than {MAX_MESSAGES} workers: the others are missing here, and in answers to a push"
        with self.client.signal.lock:
            clock_problem = find_wrong_clock(self._clock_errors_s)
        problems = (self._is_full and full, clock_problem, *self.snapshot().pushes.order_problems)
        return [problem for problem in problems if problem]

    # The client calls the following methods on its thread.

    def subscriptions(self) -> Collection[str]:
        """Return wildcards, which find the names of services and scopes.

        The peer then subscribes to each journal by its exact topic.
        """
        topics = self._topics
        return topics.status("+", "+"), topics.schema("+", "+"), topics.journal("+", "+")

    def optional_topics(self) -> Collection[str]:
        """Return the topic of the answers to this process."""
        return (self._topics.answer("+", self.mailbox.address),)

    def receive(self, message: Received) -> None:
        """Remember an answer, a status or a schema, or a scope that has a journal."""
        topic, content = message.topic, self._cipher.decrypt(message.topic, message.payload)
        if journal := self._topics.parse_journal(topic):
            if content:  # A stranger can write to any topic.
                self._new_scopes.add(journal.scope)
        elif topic.endswith(self.mailbox.address):
            answer = open_answer(content or b"", self.mailbox)
            if answer:
                with self.client.signal.lock:
                    self.silent.pop(answer.id, None)
                    if answer.id in self.answers:
                        self.answers[answer.id] = answer
        else:
            self._receive_report(message, content)

    def _receive_report(self, message: Received, content: bytes | None) -> None:
        topic = message.topic
        place, status = self._topics.parse_status(topic), parse_status(content or b"")
        with self.client.signal.lock:
            self._has_news = True
            former = self._workers.pop(topic, None)
            self.silent = {id_: w for id_, w in self.silent.items() if not former or w.name != former.name}
            self._schemas.pop(topic, None)
            has_room = len(self._workers) + len(self._schemas) < MAX_MESSAGES
            self._is_full |= bool(content) and not has_room
            if content and has_room:
                if place and status:
                    is_new = former is not None and (
                        former.status.at < status.at
                        or (not message.retained and 0 < status.at != former.status.at)  # Its clock was set back.
                    )
                    if is_new and not message.retained:
                        self._clock_errors_s["@".join(place)] = status.at - self._now()
                    # After a power cut at the broker and a worker, the broker still has the worker's last report.
                    is_old = not is_new and 0 < status.at < self._now() - MAX_SILENCE_S
                    is_silent = is_old and status.state != "offline"
                    # Earlier releases do not report their keys.
                    read_keys = status.read_keys or (self._cipher.find_read_key(topic, message.payload),)
                    state = "offline" if is_silent else status.state
                    self._workers[topic] = Worker(*place, replace(status, state=state, read_keys=read_keys), is_silent)
                elif topic == self._topics.schema(self._topics.service(topic), hash_schema(content)):
                    self._schemas[topic] = content
            run = status.run if status and status.state != "offline" else None
            if former and former.is_online and former.status.run != run:
                final = status.final if status and status.final and status.final.run == former.status.run else None
                worker = Worker(former.service, former.process, final) if final else former
                self._departures.append(Departure(time.monotonic(), worker, is_clean=final is not None))

    def update_settings(self) -> None:
        """Keep what the journals have no more."""
        self._memory.log.follow(self.client.peer.confirmed_store)

    def save(self) -> None:
        """Store the pushes that the broker has no more."""
        self.update_settings()  # Since the last change, the broker may have shown an own push.
        self._memory.log.save()

    def announcements(self) -> Iterable[Publish]:
        """Follow the scopes that were found since the last call. An operator announces nothing."""
        if self._new_scopes:
            self.client.add_scopes(self._new_scopes)
            self._new_scopes = set()
        return ()


def find_wrong_clock(errors_s: Mapping[str, float]) -> str:
    """Return whose clock is wrong, or nothing. *errors_s* says how far those of workers are ahead of this one."""
    wrong = {name: abs(error_s) for name, error_s in errors_s.items() if abs(error_s) > MAX_SILENCE_S}
    if not wrong:
        return ""
    minutes = round(min(wrong.values()) / 60)
    if len(errors_s) == 1:
        return f"the clocks of this computer and of {next(iter(wrong))} differ by {minutes} minutes: correct them"
    clocks_s = sorted((0, *errors_s.values()))
    medians_s = clocks_s[(len(clocks_s) - 1) // 2], clocks_s[len(clocks_s) // 2]
    if min(map(abs, medians_s)) > MAX_SILENCE_S:
        return f"the clock of this computer differs by {minutes} minutes from those of most workers: correct it"
    return f"the clock of {', '.join(sorted(wrong)[:MAX_NAMES])} is wrong by {minutes} minutes or more: correct it"
