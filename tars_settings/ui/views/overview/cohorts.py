"""Cohorts: workers that report the same status and receive the same values, so that one stands for all of them."""

from collections import defaultdict
from collections.abc import Iterable
from dataclasses import dataclass
from functools import cached_property
from typing import Literal

from tars_settings.fleet.snapshot import (
    Advice,
    FleetSnapshot,
    Note,
    Worker,
    WorkerView,
    advise,
    has_reported_exit,
    identify_problems,
    is_placeholder,
)
from tars_settings.protocol.names import ALL, is_name
from tars_settings.protocol.status import is_frozen
from tars_settings.ui.responses import ServiceAnswer

Health = Literal["problem", "lost", "stopped", "healthy"]
"""`problem` and `lost` are unhealthy. A `stopped` worker has shut down gracefully. A `lost` one gave no reason."""

CONNECTION_LOST = "connection lost"


@dataclass(eq=False)
class Cohort:
    """Workers of one service that differ only in their names."""

    workers: list[Worker]
    view: WorkerView
    """The values that these workers hold. Cohorts that differ only in their reported problems share one view."""
    advice: list[Advice]
    """The notes on the first worker, with their remedies."""

    @property
    def first(self) -> Worker:
        """The worker that stands for the cohort."""
        return self.workers[0]

    @property
    def groups(self) -> list[str]:
        """The names of the workers' groups."""
        # `group_scopes` would omit the group `berlin` if the host is also called `berlin`.
        return list(dict.fromkeys(filter(is_name, self.first.status.groups)))

    @cached_property
    def health(self) -> Health:
        """The health of each worker."""
        if not any(note.is_problem for note, _ in self.advice):
            return "healthy" if self.first.is_online else "stopped"
        if self.first.is_online or is_frozen(self.first.status) or has_reported_exit(self.first):
            return "problem"
        # A placeholder stands for a deployment with no pod online. Its pods may have crashed, so do not call it "lost",
        # which would claim that only the connection broke.
        return "problem" if is_placeholder(self.first) else "lost"

    @cached_property
    def problems(self) -> dict[str, Advice]:
        """The problems by message. If the connection was lost, that is the only one: earlier reports are outdated."""
        found = {str(advice.note): advice for advice in self.advice if advice.note.is_problem}
        return {CONNECTION_LOST: next(iter(found.values()))} if self.health == "lost" else found

    @cached_property
    def messages(self) -> dict[str, str]:
        """The message of each problem, by an identity that is the same for this problem in other cohorts."""
        if self.health == "lost":
            return {CONNECTION_LOST: CONNECTION_LOST}
        identities = identify_problems(advice.note for advice in self.advice)
        return {identity: text for text, identity in identities.items()}

    def get_problem(self, identity: str) -> Advice:
        """Return the problem for a key of `messages`."""
        return self.problems[self.messages[identity]]

    def list_notes(self, identity: str) -> list[Note]:
        """Return every note with a problem's message. A worker can reject several pushes with the same words."""
        return [note for note, _ in self.advice if str(note) == self.messages[identity]]


def find_cohorts(snapshot: FleetSnapshot) -> list[Cohort]:
    """Partition all workers of the fleet into cohorts."""
    alike = defaultdict[tuple[WorkerView, object], list[Worker]](list)
    for view, workers in snapshot.workers_by_view(ALL).items():
        for worker in workers:
            alike[view, (worker.status.problems, worker.status.forged, worker.is_silent)].append(worker)
    by_worker = defaultdict[str, list[Advice]](list)
    for advice in advise(snapshot, (workers[0] for workers in alike.values())):
        by_worker[advice.note.worker].append(advice)
    cohorts = [Cohort(workers, view, by_worker[workers[0].name]) for (view, _), workers in alike.items()]
    return sorted(cohorts, key=lambda cohort: cohort.first)


def select(cohorts: Iterable[Cohort], scope: str) -> list[Cohort]:
    """Return the cohorts reduced to the workers of a scope."""
    selected = []
    for cohort in cohorts:
        workers = [worker for worker in cohort.workers if worker.belongs_to(scope)]
        if workers:
            selected.append(Cohort(workers, cohort.view, cohort.advice))
    return selected


def count_workers(cohorts: Iterable[Cohort]) -> int:
    """Return the number of workers in the cohorts."""
    return sum(len(cohort.workers) for cohort in cohorts)


def by_service(snapshot: FleetSnapshot, cohorts: Iterable[Cohort]) -> dict[str, list[Cohort]]:
    """Return the cohorts of each service, including the services that have values but no workers."""
    services: dict[str, list[Cohort]] = {name: [] for name in snapshot.services()}
    for cohort in cohorts:
        services[cohort.first.service].append(cohort)
    return services


def count_by_service(services: dict[str, list[Cohort]]) -> list[ServiceAnswer]:
    """Return the worker counts for the result of `by_service`."""
    return [
        ServiceAnswer(
            name,
            online=count_workers(cohort for cohort in cohorts if cohort.first.is_online),
            offline=count_workers(cohort for cohort in cohorts if not cohort.first.is_online),
            problems=count_workers(cohort for cohort in cohorts if cohort.problems),
        )
        for name, cohorts in services.items()
    ]
