"""The evidence that a stage needs to pass: workers that use its values, and that respond when the bake time ends.

A retained status is no evidence that a worker is alive. The broker notices a dead link only after 1.5 keepalive
intervals, which can be longer than the bake time.
"""

from collections.abc import Iterable, Mapping, Sequence
from itertools import chain

from msgspec.structs import replace

from tars_settings.errors import PushError
from tars_settings.fleet.observer.observer import Observer
from tars_settings.fleet.queries import MAX_ASKED, accepts_queries, can_receive_responses
from tars_settings.fleet.snapshot.snapshot import FleetSnapshot
from tars_settings.fleet.snapshot.workers import Worker, format_worker
from tars_settings.protocol.query import Answer
from tars_settings.protocol.reasons import is_canary
from tars_settings.text import list_names

MAX_NAMES = 5

Holders = Mapping[str, Sequence[Worker]]
"""The online workers that use a stage's value, by key."""


def find_holders(snapshot: FleetSnapshot, scope: str, epoch: int) -> Holders:
    """Return the workers that use each value of a stage."""
    concurrent = [push for push in snapshot.history(scope) if push.epoch == epoch]
    push = max(concurrent, key=is_canary)
    holders = {}
    for key, value in push.values.items():
        holders[key] = snapshot.find_users(replace(push, values={key: value})) or []
    return holders


def select_added(holders: Holders, earlier_scopes: Sequence[str]) -> Holders:
    """Return the *holders* that belong to no earlier stage, or all *holders* if there are none such.

    A worker counts its work per rollout, not per stage. If it is in two groups, its work during the earlier stage
    would otherwise make the later stage pass too.
    """
    added = {}
    for key, workers in holders.items():
        added[key] = [worker for worker in workers if not any(map(worker.belongs_to, earlier_scopes))]
    return added if any(added.values()) else holders


def choose_sample(holders: Holders, workers: Iterable[Worker]) -> list[Worker]:
    """Return all processes of the hosts to query: a holder of each value, then other holders, then the rest."""
    first_holders = []
    for adopters in holders.values():
        first_holders += [worker for worker in adopters if worker.status.answers][:1]
    candidates = {it.name: it for it in chain(first_holders, *holders.values(), workers) if accepts_queries(it)}
    hosts = list(dict.fromkeys(worker.instance for worker in candidates.values()))[:MAX_ASKED]
    return [worker for worker in candidates.values() if worker.instance in hosts]


def require_recovery(
    snapshot: FleetSnapshot, workers: Iterable[Worker], retried_keys: Iterable[str], answers: Mapping[Worker, Answer]
) -> None:
    """Raise PushError if a canary still has a problem when a failed rollout is retried.

    The failed rollout may have caused the problem, and the retry would ignore it as one that was already there. A
    problem about failing work, as named in a host's *answers*, is allowed: the retry counts that work afresh.
    """
    counted: set[tuple[str, str]] = set()
    for worker, answer in answers.items():
        counted.update((worker.instance, work.problem) for work in answer.work)
    names = []
    for worker in workers:
        if any(note.is_problem and (worker.instance, note.message) not in counted for note in snapshot.notes(worker)):
            names.append(format_worker(worker.name))
    if names:
        subject = f"{list_names(names, MAX_NAMES)} {'has a problem' if len(names) == 1 else 'have problems'}"
        raise PushError(
            f"the previous rollout of {', '.join(retried_keys)} failed, and {subject}",
            "Run `tars-settings status` and fix what it reports, or choose another canary group",
            separator=". ",
        )


def require_responses(observer: Observer, workers: Iterable[Worker]) -> None:
    """Raise PushError if a stage would query workers whose responses this operator cannot receive."""
    is_queried = any(worker.is_online and worker.status.answers for worker in workers)
    if is_queried and not can_receive_responses(observer):
        (topic,) = observer.optional_topics()
        raise PushError(
            "the broker denies access to the workers' responses, so no stage could pass",
            f"allow this operator to read {topic.rpartition('/')[0]}/+",
        )
