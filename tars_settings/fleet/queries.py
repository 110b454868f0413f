"""Querying running workers for their effective values, and pre-flight validation of a push."""

import json
import re
import secrets
import time
from collections import defaultdict, deque
from collections.abc import Callable, Iterable, Mapping, Sequence
from enum import Enum, auto
from functools import reduce
from itertools import chain, islice, zip_longest
from typing import Any

from msgspec import UNSET
from msgspec.structs import replace

from tars_settings.errors import ObjectionError
from tars_settings.fleet.observer import Observer
from tars_settings.fleet.push.result import WorkerKey
from tars_settings.fleet.push.shadowing import predict_shadowed
from tars_settings.fleet.snapshot.schemas import ScopeSchema
from tars_settings.fleet.snapshot.snapshot import FleetSnapshot
from tars_settings.fleet.snapshot.usage import overriding_source
from tars_settings.fleet.snapshot.workers import Worker
from tars_settings.mask import MASK
from tars_settings.progress import blocking_step
from tars_settings.protocol.crypto import Signer
from tars_settings.protocol.names import KeySet
from tars_settings.protocol.query import Answer, Query, sign_query
from tars_settings.text import list_names, plural

MAX_ASKED = 8
"""The maximum number of workers to query. In a larger fleet, the first ones serve as a sample."""
PREFLIGHT_ID = "p"
"""Starts the ID of a pre-flight query. A worker that missed the shorter timeout of another query is still asked."""
CHECK_TIMEOUT_S = 10.0
"""How long the pre-deployment check waits for a response. A busy worker should not fail a CI job."""


class Source(Enum):
    """Where a value in a response comes from."""

    FLEET = auto()
    DEFAULT = auto()
    LOCAL = auto()
    """The worker's environment, files or arguments, or any source that is not recognized."""


def parse_source(text: str) -> Source:
    """Parse `InUse.source`, which is sent as a string such as `fleet, push 3 to ...` or `environment: STT_GAIN`."""
    if text.startswith("fleet, "):
        return Source.FLEET
    return Source.DEFAULT if text == "default" else Source.LOCAL


def format_source(text: str) -> str:
    """Return `InUse.source`, or an item of `InUse.hides`, for display. On the wire, a revision is called a push."""
    return re.sub(r"(^| from )fleet, push (\d+) to ", r"\1fleet, revision \2 of ", text, count=1)


def ask(
    observer: Observer, signer: Signer, workers: Iterable[Worker], *, timeout_s: float | None = None, **fields: Any
) -> dict[str, Answer]:
    """Query workers, and return their responses by name. Workers that miss the timeout are omitted.

    *timeout_s* defaults to the runtime's query timeout, and *fields* are passed to `Query`. Responses are unsigned,
    like reports, so anyone with the fleet key can forge them. Known secrets are masked again here, because a worker's
    class may predate their declaration.
    """
    timeout_s = observer.client.runtime.query_timeout_s if timeout_s is None else timeout_s
    answers = _exchange(observer, signer, _select(observer, workers), timeout_s, "", fields)
    snapshot = observer.snapshot()
    return {worker.name: mask_answer(answer, snapshot.report(worker.service)) for worker, answer in answers.items()}


def _select(observer: Observer, workers: Iterable[Worker], id_prefix: str = "") -> list[Worker]:
    """Return the first workers that accept queries, and do not owe a response to a query with this ID prefix."""
    with observer.client.signal.lock:
        unresponsive = {worker for id_, worker in observer.unresponsive.items() if id_.startswith(id_prefix)}
    can_answer = (w for w in workers if w.is_online and w.status.answers and w not in unresponsive)
    return list(islice(can_answer, MAX_ASKED + 1))  # One more shows that the sample is not everyone.


def _exchange(
    observer: Observer,
    signer: Signer,
    workers: Sequence[Worker],
    timeout_s: float,
    id_prefix: str,
    fields: Mapping[str, Any],
) -> dict[Worker, Answer]:
    """Send a query to each worker, and block until all have responded or left. The responses are not masked."""
    store, start_s = observer.store, time.monotonic()
    asked = {id_prefix + secrets.token_hex(8): worker for worker in workers[:MAX_ASKED]}
    with observer.client.signal.lock:
        observer.answers |= dict.fromkeys(asked)
    for id_, worker in asked.items():
        message = Query(worker.name, id_, observer.reply_key.address, **fields)
        topic = store.topics.question(worker.service, worker.process)
        content = store.cipher.encrypt(topic, sign_query(message, store.trust.fleet_id, signer))
        observer.client.publish(topic, content, retain=False)

    def is_done() -> bool:
        left = {worker.name for worker in observer.left_since(start_s)}
        return all(observer.answers[id_] or worker.name in left for id_, worker in asked.items())

    names = list_names([worker.name for worker in asked.values()], 1)
    with blocking_step(f"Waiting for a response from {names}"):
        observer.client.signal.wait(is_done, timeout_s)
    with observer.client.signal.lock:
        answers = {worker: answer for id_, worker in asked.items() if (answer := observer.answers.pop(id_))}
        observer.unresponsive |= {id_: worker for id_, worker in asked.items() if worker not in answers}
    return answers


def ask_local_inputs(
    observer: Observer, signer: Signer, workers: Sequence[Worker], variables: Iterable[str]
) -> dict[str, Answer]:
    """Query all *workers* for their local values, and for which of *variables* they have. Return the responses by name.

    Workers before version 0.5.0 respond with their effective values instead.
    """
    online, names = [worker for worker in workers if worker.is_online], tuple(variables)
    answers: dict[str, Answer] = {}
    for start in range(0, len(online), MAX_ASKED):
        answers |= ask(observer, signer, online[start : start + MAX_ASKED], timeout_s=CHECK_TIMEOUT_S, variables=names)
    return answers


def preflight(
    observer: Observer, signer: Signer, scope: str, values: Mapping[str, Any], unset: Iterable[str]
) -> tuple[WorkerKey, ...]:
    """Validate a push on one worker of each kind. Return what was not validated, as in `PushResult.unvalidated` (Q6).

    Raises ObjectionError if a worker rejects the push, or disconnects while validating it.
    """
    return _Preflight(observer, signer, scope, values, tuple(unset)).run()


class _Preflight:
    """The pre-flight validation of one push.

    A value can crash a worker, so workers are queried one at a time, and none after a timeout. A worker does not
    validate a value that it overrides, so each key needs another worker with the same classes, or a second query.
    """

    def __init__(
        self, observer: Observer, signer: Signer, scope: str, values: Mapping[str, Any], removed: tuple[str, ...]
    ) -> None:
        self._observer, self._signer = observer, signer
        self._scope, self._values, self._removed = scope, values, removed
        self._snapshot = observer.snapshot()
        self._report = self._snapshot.report(scope)
        self._validated = defaultdict[tuple[str, ...], set[str]](set)
        """The keys whose new values were validated, by the workers' schemas."""
        self._answers: list[tuple[Worker, Answer]] = []

    def run(self) -> tuple[WorkerKey, ...]:
        queue, skipped = deque[list[Worker]](), list[WorkerKey]()
        can_receive = all(map(self._observer.client.may_read, self._observer.optional_topics()))
        for kind in self._group_by_kind():
            if not can_receive:
                skipped.append(WorkerKey(kind[0].name, "", "the broker denies access to responses"))
            elif candidates := _select(self._observer, kind, PREFLIGHT_ID):
                queue.append(candidates)
            elif silent := next((worker for worker in kind if worker.status.answers), None):
                skipped.append(WorkerKey(silent.name, "", "no response to an earlier query"))
            else:
                skipped.append(WorkerKey(kind[0].name, "", "queries are disabled or unsupported"))
        if silent := self._query_kinds(queue) or self._query_over_overrides():
            rest = [WorkerKey(kind[0].name, "", "not queried, because another worker timed out") for kind in queue]
            return (WorkerKey(silent.name, "", "no response"), *skipped, *rest, *self._overridden())
        # In a fleet with many kinds, those that were queried are a sample for the others with the same classes.
        reason = f"not queried, because the limit is {plural(MAX_ASKED, 'worker')}"
        rest = [WorkerKey(kind[0].name, "", reason) for kind in queue if kind[0].status.schemas not in self._validated]
        return (*skipped, *rest, *self._overridden())

    def _query_kinds(self, queue: deque[list[Worker]]) -> Worker | None:
        """Take kinds from the queue and query their first workers. Return the worker that timed out, if any."""
        while queue and len(self._answers) < MAX_ASKED:
            worker, *others = queue.popleft()
            if (answer := self._query(worker, self._scope)) is None:
                return worker
            self._answers.append((worker, answer))
            self._validated[worker.status.schemas] |= self._not_hidden(answer) - self._shadowed(worker)
            if answer.hidden and others:
                queue.append(others)
        return None

    def _query_over_overrides(self) -> Worker | None:
        """Validate values that only reached workers with a group or worker value. Return the worker that timed out.

        The query simulates a push to the worker's own scope, which takes precedence over both.
        """
        if self._removed:  # In that scope, they would remove other values.
            return None
        writer = self._observer.store.trust.writers.get(self._signer.key_id)
        for worker, first in self._answers:
            own = worker.scopes[-1]
            if self._missing(worker) & self._not_hidden(first) and writer and writer.may_set(own, *self._values):
                if (answer := self._query(worker, own)) is None:
                    return worker
                self._validated[worker.status.schemas] |= self._not_hidden(answer)
        return None

    def _query(self, worker: Worker, scope: str) -> Answer | None:
        """Return a worker's response to a simulated push to *scope*, or None on a timeout. Raises ObjectionError."""
        observer, runtime, start_s = self._observer, self._observer.client.runtime, time.monotonic()
        is_overdue = _is_overdue(self._snapshot, worker)
        timeout_s = max(runtime.query_timeout_s, 0 if is_overdue else runtime.preflight_timeout_s)
        fields = {"scope": scope, "values": self._values, "removed": self._removed}
        answer = _exchange(observer, self._signer, [worker], timeout_s, PREFLIGHT_ID, fields).get(worker)
        if answer is None and any(other.name == worker.name for other in observer.left_since(start_s)):
            raise ObjectionError(f"{worker.name} went offline or restarted while validating the new values")
        if answer and answer.refused:
            subject = worker.name if scope == self._scope else f"without its override, {worker.name}"
            raise ObjectionError(f"{subject} would reject {_describe_rejection(answer, self._report, self._values)}")
        return answer

    def _not_hidden(self, answer: Answer) -> set[str]:
        """Return the pushed keys that a worker's local sources do not override, not even in part."""
        hidden = KeySet(answer.hidden)
        return {key for key in self._values if not hidden.overlaps(key)}

    def _shadowed(self, worker: Worker) -> set[str]:
        return predict_shadowed(self._snapshot, worker, self._scope, self._values)

    def _missing(self, worker: Worker) -> set[str]:
        """Return the pushed keys that a worker's classes define and that no worker with those classes has validated."""
        schemas = worker.status.schemas
        return {key for key in self._values.keys() - self._validated[schemas] if self._report.defines(schemas, key)}

    def _overridden(self) -> list[WorkerKey]:
        return [
            WorkerKey(worker.name, key, f"{key} is overridden, so its new value was checked only against the schema")
            for worker, _ in self._answers
            for key in sorted(self._missing(worker))
        ]

    def _group_by_kind(self) -> list[list[Worker]]:
        """Group the online workers by schemas, groups and journals.

        Different schemas come first, and among equal schemas the workers that override the fewest pushed keys. A worker
        that has missed a push may be dead. It is omitted if an up-to-date worker has its schemas and groups, and
        otherwise comes last.
        """
        kinds = defaultdict[object, list[Worker]](list)
        for worker in sorted(self._report.find_workers(self._values), key=lambda it: len(self._set_locally(it))):
            if worker.is_online:
                kinds[worker.status.schemas, worker.status.groups, worker.status.journals].append(worker)
        current = defaultdict[object, list[list[Worker]]](list)
        behind = defaultdict[object, list[Worker]](list)
        covered = set()
        for kind in sorted(kinds.values(), key=lambda it: len(self._set_locally(it[0]) | self._shadowed(it[0]))):
            status = kind[0].status
            if self._snapshot.is_up_to_date(kind[0]):
                current[status.schemas].append(kind)
                covered.add((status.schemas, status.groups))
            else:
                behind[status.schemas, status.groups] += kind
        in_turn = filter(None, chain.from_iterable(zip_longest(*current.values())))
        return [*in_turn, *(kind for key, kind in behind.items() if key not in covered)]

    def _set_locally(self, worker: Worker) -> set[str]:
        """Return the pushed keys that a worker probably overrides. A status omits dict entries, unlike a response."""
        return {key for key in self._values if overriding_source(worker.status, key)} if worker.status.local else set()


def _is_overdue(snapshot: FleetSnapshot, worker: Worker) -> bool:
    """Return whether a worker has left a push unacknowledged for longer than any link explains."""
    return not snapshot.is_up_to_date(worker) and any(note.kind == "late" for note in snapshot.notes(worker))


def _describe_rejection(answer: Answer, report: ScopeSchema, values: Mapping[str, Any]) -> str:
    reasons = "; ".join(f"{refusal.key or 'the push'}: {refusal.message}" for refusal in answer.refused)
    # An older class may declare a secret as `str`, and its validator may quote the value.
    hidden = [str(values[key]) for key, shown in report.mask(values).items() if shown == MASK]
    return reduce(lambda text, secret: text.replace(secret, MASK), filter(None, hidden), reasons)


def mask_answer(answer: Answer, report: ScopeSchema) -> Answer:
    """Return a response with the service's secrets masked."""
    if answer.local:
        secret = report.secret_keys(it.key for it in answer.local if it.value != "")
        answer = replace(
            answer, local=tuple(replace(it, value=UNSET) if it.key in secret else it for it in answer.local)
        )
    return _map_values(answer, lambda key, value, _: report.mask({key: value})[key])


def mask_local_strings(answer: Answer) -> Answer:
    """Return a response in which strings from a worker's local sources, such as its environment, are masked."""
    return _map_values(answer, lambda _, value, source: _mask_strings(value) if source is Source.LOCAL else value)


def _mask_strings(value: Any) -> Any:
    if isinstance(value, dict):
        return {name: _mask_strings(inner) for name, inner in value.items()}
    if isinstance(value, list):
        return list(map(_mask_strings, value))
    return MASK if isinstance(value, str) else value


def _map_values(answer: Answer, change: Callable[[str, Any, Source], Any]) -> Answer:
    """Return a response with every value replaced by `change(key, value, source)`."""

    def change_hidden(key: str, text: str) -> str:  # For example, `"sesame" from environment: PASSWORD`
        try:
            value, end = json.JSONDecoder().raw_decode(text)
        except (ValueError, RecursionError):  # Any fleet member can forge a response.
            return MASK
        return json.dumps(change(key, value, parse_source(text[end:].removeprefix(" from ")))) + text[end:]

    settings = (
        replace(
            s,
            value=change(s.key, s.value, parse_source(s.source)),
            hides=tuple(change_hidden(s.key, text) for text in s.hides),
        )
        for s in answer.settings
    )
    return replace(answer, settings=tuple(settings))
