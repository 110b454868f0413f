"""Choosing the workers that `status --forget` removes, and telling other operators.

A dead worker can still look online, if no roll call has found it. Such a worker is removed only if it has missed a push
and also responds to none of several queries. If a running worker is removed by mistake, it publishes its status again
(H9).
"""

from collections.abc import Iterable
from enum import Enum, auto
from secrets import token_hex

from tars_settings.fleet.observer.observer import Observer
from tars_settings.fleet.push.publisher import TIMEOUT_S
from tars_settings.fleet.queries import can_receive_responses, find_unresponsive
from tars_settings.fleet.snapshot.snapshot import FleetSnapshot
from tars_settings.fleet.snapshot.workers import Worker
from tars_settings.protocol.crypto import Signer


class Verdict(Enum):
    """Why a worker that is offline or has missed a push is removed or kept."""

    OFFLINE = auto()
    UNRESPONSIVE = auto()
    RESPONSIVE = auto()
    UNKNOWN = auto()
    """The worker has missed a push, and cannot be queried."""

    @property
    def is_removed(self) -> bool:
        """Whether the worker's status is to be deleted."""
        return self in (Verdict.OFFLINE, Verdict.UNRESPONSIVE)


def judge_workers(observer: Observer, signer: Signer | None, scope: str) -> dict[Worker, Verdict]:
    """Return a verdict on each worker of a scope that may be gone. Blocks while those that may be running are queried.

    *signer* is this operator's key, or None if workers would ignore its queries. Raises BrokerError if the broker stops
    responding, because the silence of a worker then proves nothing.
    """
    snapshot = observer.snapshot()
    if signer and not can_receive_responses(observer):
        signer = None
    suspects = [worker for worker in snapshot.workers(scope) if not worker.is_online or _is_late(snapshot, worker)]
    probes = _probe(observer, signer, suspects) if signer else {}

    current = {worker.name: worker for worker in observer.snapshot().workers(scope)}
    verdicts = {}
    for suspect in suspects:
        worker = current.get(suspect.name)
        if worker is not None:
            verdicts[worker] = _judge(suspect, worker, probes.get(worker.name, Verdict.UNKNOWN))
    return verdicts


def replace_marks(observer: Observer, services: Iterable[str]) -> None:
    """Tell other hosts that the missing workers of these services are forgotten, and not lost (H12). Blocks."""
    store, client = observer.store, observer.client
    marks = {}
    for service in services:
        topic = store.topics.forget_mark(service)
        marks[topic] = store.cipher.encrypt(topic, token_hex(8).encode())
    if marks:
        with client.publishing(marks):
            client.wait_for_acknowledgements(TIMEOUT_S)


def _probe(observer: Observer, signer: Signer, suspects: list[Worker]) -> dict[str, Verdict]:
    """Query the suspects that may respond. Return `RESPONSIVE` or `UNRESPONSIVE` for each of those, by name."""
    asked = [worker for worker in suspects if _may_respond(worker)]
    unresponsive = find_unresponsive(observer, signer, asked)
    if unresponsive:
        # The silence may be the broker's fault. In that case `catch_up` raises, so that running workers are not judged
        # unresponsive.
        observer.client.catch_up(TIMEOUT_S)
    verdicts = {worker.name: Verdict.RESPONSIVE for worker in asked}
    for worker in unresponsive:
        verdicts[worker.name] = Verdict.UNRESPONSIVE
    return verdicts


def _judge(before: Worker, after: Worker, probe: Verdict) -> Verdict:
    """Judge a worker by its state before and after the queries, and by *probe* (`UNKNOWN` if it was not queried)."""
    if not after.is_online and not after.is_silent:
        return Verdict.OFFLINE
    has_reported = after.status.at != before.status.at
    if has_reported or probe is Verdict.RESPONSIVE:
        return Verdict.RESPONSIVE
    if after.is_silent:
        return Verdict.OFFLINE
    return probe


def _is_late(snapshot: FleetSnapshot, worker: Worker) -> bool:
    return any(note.kind == "late" for note in snapshot.notes(worker))


def _may_respond(worker: Worker) -> bool:
    """Return whether a query is worth sending. A worker with a stale status may be running with a slow clock."""
    return worker.status.answers and (worker.is_online or worker.is_silent)
