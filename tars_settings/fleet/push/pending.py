"""Pushing a change, and what becomes of it: the answers of the workers."""

import time
from collections.abc import Callable, Collection, Iterable
from contextlib import suppress
from typing import Any

from msgspec import Struct
from msgspec.structs import asdict, replace

from tars_settings.errors import BrokerError, PushError
from tars_settings.fleet.history.rollback import changes_to_restore
from tars_settings.fleet.observer import Observer
from tars_settings.fleet.snapshot.notes import Note, read_report
from tars_settings.fleet.snapshot.workers import Worker, has_received
from tars_settings.limits import MAX_JOURNAL_BYTES
from tars_settings.protocol.crypto import Signer
from tars_settings.protocol.epochs import next_epoch
from tars_settings.protocol.journal import Delta
from tars_settings.protocol.journal_writer import sign_journal
from tars_settings.protocol.lines import Line
from tars_settings.protocol.merge import Assignment
from tars_settings.protocol.names import ALL, KeySet, overlap
from tars_settings.protocol.reasons import undo_marker
from tars_settings.protocol.takeover import NO_TAKEOVER, Takeover
from tars_settings.protocol.temporary import CANCEL_TTL_S
from tars_settings.text import author

REPEAT_AFTER_S = 3.0
"""When to publish a push again if a worker has not answered. A cluster can lose messages when a node fails."""


ANSWERS = ("refused", "hidden", "unknown", "stronger", "restart")
"""Why a worker does not use a value, or not yet. PushResult has a field for each kind of note."""


class WorkerKey(Struct, frozen=True, omit_defaults=True):
    """A worker that does not use a pushed value, and why."""

    worker: str
    key: str
    """Empty if the worker left out the whole push."""
    message: str = ""


class PushResult(Struct, frozen=True):
    """The state of a push, and the answers of the workers."""

    scope: str
    epoch: int
    is_stored: bool
    """Whether the broker has the push."""
    applied: tuple[str, ...] = ()
    """Workers that use all new values, or applied them and then exited cleanly."""
    refused: tuple[WorkerKey, ...] = ()
    """Workers that reject a value, because it is not valid in their Settings class."""
    hidden: tuple[WorkerKey, ...] = ()
    """Workers that use a value of their own environment instead."""
    waiting: tuple[str, ...] = ()
    """Workers that are online and have not answered yet."""
    offline: tuple[str, ...] = ()
    """Workers that will get the values when they are online again."""
    replaced: tuple[Assignment, ...] = ()
    """Newer values, which apply in place of these."""
    conflicts: tuple[str, ...] = ()
    """Writers who pushed to the same scope at the same moment. Check which values apply."""
    is_final: bool = False
    """Whether the message had no room for the former values. Then the push cannot be taken back, and a worker that
    refuses a value uses its default."""
    unknown: tuple[WorkerKey, ...] = ()
    """Workers whose Settings classes do not have a key. After a push to `_all`, they are left out."""
    is_unchanged: bool = False
    """Whether this repeats the last push. Then nothing new was pushed, and this is what became of that one."""
    restart: tuple[WorkerKey, ...] = ()
    """Workers that have a value and use it after a restart, because their program reads it only at its start."""
    stronger: tuple[WorkerKey, ...] = ()
    """Workers that use the value of a stronger scope instead, such as one that was pushed to their group."""
    left: tuple[str, ...] = ()
    """Workers that were online before the push, and went offline without an answer. The values can have ended them."""
    ended: tuple[Assignment, ...] = ()
    """Temporary values that this push has ended before their time. The former values do not return after this push."""
    undeclared: tuple[str, ...] = ()
    """New values that are masked because of their names, although their class calls them a `str`."""

    @property
    def is_complete(self) -> bool:
        """Whether the broker has the push and all workers that are online answered."""
        return self.is_stored and not self.waiting

    @property
    def is_ok(self) -> bool:
        """Whether all workers that were online use the push, unless their own environment overrides it."""
        return self.is_complete and not (self.refused or self.replaced or self.left)

    @property
    def notes(self) -> list[Note]:
        """Why workers do not use all values, or not yet."""
        answers = [Note(a.worker, kind, a.key, a.message) for kind in ANSWERS for a in getattr(self, kind)]
        return answers + [Note(name, kind) for kind in ("left", "waiting", "offline") for name in getattr(self, kind)]

    @property
    def online(self) -> set[str]:
        """The workers that are online, and those in `left`."""
        return {*self.applied, *(note.worker for note in self.notes)} - {*self.offline}

    @property
    def summary(self) -> str:
        """How many workers use the push, such as `2 of 3 workers use it`."""
        if not self.online:
            return "no worker is online"
        later = len({answer.worker for answer in self.restart})
        part = f", {later} of them after a restart" if later else ""
        return f"{len(self.applied):,} of {len(self.online):,} workers use it{part}"

    @property
    def warnings(self) -> tuple[str, ...]:
        """Sentences about other pushes, and about one that cannot be taken back."""
        texts = [f"A newer push by {author(a)} sets {a.key}, so that value applies." for a in self.replaced]
        texts += [f"{writer} pushed at the same moment. Check which values apply." for writer in self.conflicts]
        texts += [f"This has ended the value of {a.key} that {author(a)} had pushed for some time." for a in self.ended]
        if self.undeclared:
            texts.append(
                f"The name of {', '.join(self.undeclared)} sounds like a secret, so it is masked. In its class, write "
                'SecretStr, or json_schema_extra={"secret": False} if it is none.'
            )
        if self.is_final:
            texts.append(
                "The message had no room for the former values, so this push cannot be taken back. "
                "A worker that refuses a value uses its default."
            )
        return tuple(texts)

    def to_dict(self) -> dict[str, Any]:
        """Return all fields and `is_ok`. `replaced` and `ended` have only keys, because the values can be secrets."""
        keys = {name: tuple(assignment.key for assignment in getattr(self, name)) for name in ("replaced", "ended")}
        return asdict(self) | keys | {"is_ok": self.is_ok}


class PendingPush:
    """A delta on its way to the workers. It can have been published some time ago."""

    def __init__(self, observer: Observer, signer: Signer, scope: str, delta: Delta, age_s: float = 0) -> None:
        self._client = observer.client
        self._observer = observer
        self._signer = signer
        self._writer_id = signer.key_id
        self._scope = scope
        self._delta = delta
        self._keys = KeySet(delta.keys)
        self._topic = observer.store.topics.journal(scope, signer.key_id)
        self._previous: bytes | None = None
        """The message that the topic had before. None if this process did not publish the push."""
        self._start_s = time.monotonic() - age_s
        self._ttl_end_s = self._client.runtime.clock.monotonic() - age_s + delta.for_s

    def publish(self) -> None:
        """Publish the delta, and wait until the broker has it, but not for long.

        Raises PushError. Then nothing was published, or another host with the same key has pushed at the same moment,
        the journals of both do not fit into one message (W5), and this push was taken back.
        """
        self._previous = write_journal(self._observer, self._signer, self._scope, [self._delta])
        self._client.signal.wait(lambda: self._is_message_too_large() or self.result().is_stored, REPEAT_AFTER_S)
        if self._is_message_too_large():
            self._join_journals()

    def _is_message_too_large(self) -> bool:
        """Return whether the journals that exist side by side are more than every broker keeps (W4)."""
        store = self._client.peer.store
        return len(store.lines(self._topic)) > 1 and len(store.payload(self._topic)) > MAX_JOURNAL_BYTES

    def _join_journals(self) -> None:
        """Write one journal with the pushes of all hosts that use this key. If that is too large, undo this push."""
        try:
            write_journal(self._observer, self._signer, self._scope, ())
        except PushError as error:
            self._write_former_values()
            with suppress(BrokerError, PushError):  # The other host may have done the same at the same moment.
                self._client.catch_up(REPEAT_AFTER_S)
                if self._is_message_too_large():
                    write_journal(self._observer, self._signer, self._scope, ())
            raise PushError(
                f"taken back, because another host with your writer key pushed at the same moment: {error}"
            ) from None

    def _write_former_values(self) -> None:
        """Push what applied before this push. Raises PushError."""
        store, delta = self._client.peer.store.copy(), self._delta
        trust, now = store.trust.document, self._client.runtime.revision_time()
        epoch = next_epoch(store.journals(self._scope), self._writer_id, delta.keys, now, trust)
        reason = undo_marker(delta.epoch)
        back = replace(delta, epoch=epoch, reason=reason)
        if delta.for_s:
            back = replace(back, at=0, for_s=CANCEL_TTL_S, time=delta.at)
        else:
            store.reset(self._topic, self._previous or b"")
            former = changes_to_restore(store.assignments([self._scope]), set(delta.keys), reason)
            back = replace(back, values=dict(former.values), removed=tuple(former.unset))
        write_journal(self._observer, self._signer, self._scope, [back])

    def _revert(self) -> None:
        """Send the former values after the push. If the broker only hangs, it will still read both.

        If the connection has ended, the former values do not arrive, and the push can stay in force.
        """
        if self._previous is not None:
            with suppress(PushError):
                self._write_former_values()

    def wait(self, timeout_s: float, on_progress: Callable[[PushResult], object] = lambda _: None) -> PushResult:
        """Wait until the broker has the push and all workers answered. If the broker does not keep it, revert it.

        Raises BrokerError if the broker does not answer. Then the push may be in force: the error says what to type.
        """
        start_s = time.monotonic()
        result = self._follow(min(start_s + REPEAT_AFTER_S, start_s + timeout_s), on_progress)
        if not result.is_complete and timeout_s > REPEAT_AFTER_S:
            self._client.write(self._topic, self._client.peer.store.lines(self._topic))
            result = self._follow(start_s + timeout_s, on_progress)
        if not result.is_stored:
            try:
                self._client.catch_up(timeout_s + REPEAT_AFTER_S)
            except BrokerError as error:
                self._revert()
                raise BrokerError(
                    f"push {self._delta.epoch} may be in force: {error}. To take it back, type "
                    f"`tars-settings rollback {self._scope} {self._delta.epoch}`"
                ) from None
            result = self.result()
        if not result.is_stored and result.applied:
            raise BrokerError(
                f"the broker has lost push {self._delta.epoch}, but it stays in force: workers use it, and give it back"
            )
        if not result.is_stored and self._previous is not None:
            self._revert()
            self._client.take_back(self._topic, self._previous)
        return result

    def _follow(self, end_s: float, on_progress: Callable[[PushResult], object]) -> PushResult:
        """Report progress until the push is complete, or until *end_s*."""
        seen = None
        while (result := self.result()) != seen and not result.is_complete:
            on_progress(result)
            seen = result
            self._client.signal.wait(lambda: self.result() != seen, end_s - time.monotonic())  # noqa: B023
        return result

    def result(self) -> PushResult:
        """Return what is known at this moment."""
        with self._client.signal.lock:
            is_shown, snapshot = self._client.peer.is_stored(self._topic), self._observer.snapshot()
        store, workers = snapshot.pushes.store, snapshot.workers(self._scope)
        journals = [journal for journal in store.journals(self._scope) if self._delta in journal.deltas]
        is_early = time.monotonic() < self._start_s + REPEAT_AFTER_S
        offline = {worker.name for worker in workers if not (worker.is_online or (is_early and worker.is_silent))}
        online = [worker for worker in workers if worker.name not in offline]
        online_names = {worker.name for worker in online}
        departures = [
            departure
            for departure in self._observer.departures(self._start_s)
            if departure.worker.belongs_to(self._scope) and departure.worker.name not in online_names
        ]
        left = {departure.worker.name for departure in departures if not has_received(departure.worker, journals)}
        latest = {departure.worker.name: departure for departure in departures}
        exited = [departure.worker for name, departure in latest.items() if departure.is_clean and name not in left]
        scopes = {scope for worker in (*online, *exited) for scope in worker.scopes}
        known = {journal.id for scope in scopes for journal in store.journals(scope)}
        # A worker can use journals that the broker has lost. They may replace the push, so wait for the repair.
        answered = [
            worker
            for worker in sorted((*online, *exited))
            if journals and has_received(worker, journals) and known.issuperset(worker.status.journals)
        ]
        names = {worker.name for worker in answered}
        assignments = [a for a in store.assignments([self._scope]) if a.epoch >= self._delta.epoch]
        # Until the client has handled the push, the topic has its former message.
        is_lost = not journals and store.payload(self._topic) != self._previous
        replaced = tuple(a for a in assignments if self._is_replacement(a, is_lost=is_lost))
        late = [
            Note(worker.name, "refused", message="its clock says that the time of these values is over")
            for worker in answered
            if self._is_over(worker.status.at)
        ]
        return PushResult(
            self._scope,
            self._delta.epoch,
            is_stored=is_shown and bool(journals or replaced),
            # If no journal has the push, newer values have replaced all of it, and no worker will ever use it.
            waiting=tuple(worker.name for worker in online if journals and worker.name not in names),
            offline=tuple(sorted(offline - left - names)),
            left=tuple(sorted(left)),
            replaced=replaced,
            conflicts=tuple(dict.fromkeys(a.writer for a in assignments if self._is_conflict(a))),
            is_final=any(journal.complete_since >= self._delta.epoch for journal in journals),
            **sort_answers(answered, self._scope, self._delta, late),
        )

    def _is_over(self, worker_at: int) -> bool:
        """Return whether the time of these values is over for a worker, but not for this host."""
        delta = self._delta
        is_over_here = delta.for_s <= CANCEL_TTL_S or self._client.runtime.clock.monotonic() >= self._ttl_end_s
        return not is_over_here and worker_at >= delta.at + delta.for_s

    def _is_conflict(self, assignment: Assignment) -> bool:
        return assignment.epoch == self._delta.epoch and assignment.writer_id != self._writer_id

    def _is_replacement(self, assignment: Assignment, *, is_lost: bool) -> bool:
        age, own_age = (assignment.epoch, assignment.writer_id), (self._delta.epoch, self._writer_id)
        # If no journal has this push, another host with the same key has pushed at the same moment.
        return (age > own_age or (is_lost and age == own_age)) and self._keys.has_below(assignment.key)


def sort_answers(workers: Collection[Worker], scope: str, push: Delta, others: Iterable[Note]) -> dict[str, Any]:
    """Return which of the workers that have answered use a push, and why the others do not, as fields of PushResult.

    *others* are notes that the workers do not report themselves.
    """
    keys = KeySet(push.keys)
    notes = [*others, *(note for worker in workers for note in read_report(worker))]
    answers = {
        kind: tuple(
            WorkerKey(note.worker, note.key, note.message)
            for note in notes
            if note.kind == kind and note.scope in ("", scope) and note.epoch in (0, push.epoch)
            if not note.key or keys.overlaps(note.key)
        )
        for kind in ANSWERS
    }
    refused = [(answer.worker, answer.key) for answer in answers["refused"]]
    answers["restart"] = tuple(  # not those of an earlier push, if this one is refused
        it for it in answers["restart"] if not any(it.worker == w and (not k or overlap(k, it.key)) for w, k in refused)
    )
    not_applied = {answer.worker for kind in ("refused", "hidden", "unknown") for answer in answers[kind]}
    if scope == ALL:
        answers["unknown"] = ()
    return answers | {"applied": tuple(worker.name for worker in workers if worker.name not in not_applied)}


def write_journal(
    observer: Observer, signer: Signer, scope: str, deltas: Collection[Delta], takeover: Takeover = NO_TAKEOVER
) -> bytes:
    """Sign deltas and publish them. Return the message that the topic had before.

    Raises PushError. Then nothing was published.
    """
    client = observer.client
    with client.signal.lock:
        store = client.peer.store.copy()
        topic = store.topics.journal(scope, signer.key_id)
        previous = store.payload(topic) if store.lines(topic) else b""
        store.add_lines(topic, [sign(observer, signer, scope, deltas, takeover)])
        client.write(topic, store.lines(topic))
    return previous


def sign(
    observer: Observer, signer: Signer, scope: str, deltas: Collection[Delta], takeover: Takeover = NO_TAKEOVER
) -> Line:
    """Return the journal of a writer with some more deltas. Raises PushError if it cannot be published."""
    store, refusals = observer.store, observer.snapshot().refusals(scope)
    topic = store.topics.journal(scope, signer.key_id)
    max_bytes = min(MAX_JOURNAL_BYTES, observer.client.max_payload_bytes(topic))
    return sign_journal(store, scope, signer, deltas, takeover, refusals, max_bytes)
