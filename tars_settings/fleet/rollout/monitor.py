"""Monitoring the workers of a rollout's stages for problems that the new values may have caused."""

import re
from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field

from tars_settings.fleet.observer import Departure
from tars_settings.fleet.snapshot.notes import Note, status_notes
from tars_settings.fleet.snapshot.workers import Worker, has_reported_exit


@dataclass
class _Canary:
    """What is known about a monitored worker."""

    run: str
    """The ID of the first process that was seen. Empty for a version that reports none."""
    excused: set[str] = field(default_factory=set)
    """The fingerprints of the problems that it has reported without a break since before its stage."""
    may_exit_after_s: float | None = None
    """The time on the monotonic clock after which a clean exit is allowed. None until it has applied the values."""


class Monitor:
    """Compares each worker with its state when its first stage began, or when it first appeared during a stage."""

    def __init__(self) -> None:
        self._canaries: dict[str, _Canary] = {}
        self._started_s: dict[str, float] = {}
        """When each stage began, on the monotonic clock, by scope."""
        self._silent: dict[str, set[str]] = {}
        """The excused problems of workers whose status was stale, which may be due to their clocks."""

    def begin_stage(self, scope: str, workers: Iterable[Worker], now_s: float) -> list[Worker]:
        """Record the workers of a stage before they get the values. Return those that no earlier stage has reached."""
        self._started_s[scope] = now_s
        added = []
        for worker in workers:
            if worker.name in self._canaries or worker.name in self._silent:
                continue
            added.append(worker)
            problems = set(map(fingerprint, worker.status.problems))
            if worker.is_online:
                self._canaries[worker.name] = _Canary(worker.status.run, problems)
            elif worker.is_silent:
                self._silent[worker.name] = problems
        return added

    def record_applied(self, scope: str, names: Iterable[str]) -> None:
        """Allow one clean exit to the workers that have applied a stage. Some exit on purpose to pick up a change."""
        for name in names:
            canary = self._canaries.get(name)
            if canary and canary.may_exit_after_s is None:
                canary.may_exit_after_s = self._started_s[scope]

    def find_problems(self, workers: Sequence[Worker], departures: Sequence[Departure]) -> list[Note]:
        """Return the restarts and the new problems of the stages' current *workers*, and monitor any new ones."""
        self._add_arrivals(workers, departures)
        may_restart = self._find_single_clean_exits(departures)
        problems = []
        for worker in workers:
            canary = self._canaries.get(worker.name)
            if canary is None:
                continue
            if _has_restarted(canary, worker) and worker.name not in may_restart:
                problems.append(Note(worker.name, "restarted"))
            if worker.is_online:
                # A problem that clears is no longer excused, so that a recurrence aborts the rollout.
                canary.excused &= set(map(fingerprint, worker.status.problems))
            if worker.is_online or has_reported_exit(worker):  # After a lost connection, a worker may still return.
                problems += _find_new_reports(canary, worker)
        return problems

    def find_disconnected(self, workers: Iterable[Worker]) -> list[Note]:
        """Return a note for each monitored worker that is not among the online *workers*."""
        online = {worker.name for worker in workers if worker.is_online}
        return [Note(name, "disconnected") for name in self._canaries if name not in online]

    def _add_arrivals(self, workers: Iterable[Worker], departures: Iterable[Departure]) -> None:
        """Monitor the workers that have come online during a stage, even if they have left again."""
        for departure in departures:
            started_s = self._find_stage_start(departure.worker)
            if started_s is not None and departure.at_s > started_s:
                self._add_arrival(departure.worker)
        for worker in workers:
            if worker.is_online:
                self._add_arrival(worker)

    def _add_arrival(self, worker: Worker) -> None:
        if worker.name not in self._canaries:
            excused = self._silent.pop(worker.name, set())
            self._canaries[worker.name] = _Canary(worker.status.run, excused, self._find_stage_start(worker))

    def _find_stage_start(self, worker: Worker) -> float | None:
        """Return when the first stage that includes a worker began, or None if none has."""
        for scope, started_s in self._started_s.items():
            if worker.belongs_to(scope):
                return started_s
        return None

    def _find_single_clean_exits(self, departures: Iterable[Departure]) -> set[str]:
        """Return the workers that applied the values and then exited once, cleanly. More exits are a restart loop."""
        exits = []
        for departure in departures:
            canary = self._canaries.get(departure.worker.name)
            if canary and canary.may_exit_after_s is not None and departure.at_s > canary.may_exit_after_s:
                exits.append(departure)
        counts = Counter(departure.worker.name for departure in exits)
        clean = {departure.worker.name for departure in exits if departure.is_clean}
        return {name for name in clean if counts[name] == 1}


def _has_restarted(canary: _Canary, worker: Worker) -> bool:
    if worker.is_online:
        return worker.status.run != canary.run
    return not canary.run  # Without run IDs, a restart cannot be told from a reconnect.


def _find_new_reports(canary: _Canary, worker: Worker) -> list[Note]:
    reports = [note for note in status_notes(worker) if note.kind == "reported"]
    return [note for note in reports if fingerprint(note.message) not in canary.excused]


def fingerprint(problem: str) -> str:
    """Return an identity for a problem that stays the same when `disk: 91% full` becomes `disk: 92% full`."""
    return re.sub(r"\d+", "", problem)
