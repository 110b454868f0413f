"""Trying new values with a few workers, before all workers of a service get them.

The values are temporary ones in the scopes of groups. So they end by themselves if this computer is lost.
"""

import math
import re
import time
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Mapping
from typing import Any, Self

from msgspec.structs import asdict, replace

from tars_settings.errors import BrokerError, ObjectionError, PushError
from tars_settings.fleet.fleet import Fleet, departures, require_snapshot
from tars_settings.fleet.history.log import CANARY_MARGIN_S, Changes
from tars_settings.fleet.push.pending import PushResult
from tars_settings.fleet.snapshot.notes import Note, read_report
from tars_settings.fleet.snapshot.snapshot import FleetSnapshot
from tars_settings.fleet.snapshot.workers import Worker
from tars_settings.protocol.merge import Assignment, PushId, look_up
from tars_settings.protocol.names import KeySet, overlap, quote_name
from tars_settings.protocol.reasons import canary_marker, with_note
from tars_settings.text import author

PROGRESS_INTERVAL_S = 1.0


class Rollout:
    """New values of a service that some groups have first. At the end of the `with` block, they have them no longer."""

    def __init__(self, fleet: Fleet, service: str, changes: Changes, timeout_s: float) -> None:
        self._fleet = fleet
        self._service = service
        self._changes = changes
        self._timeout_s = timeout_s
        self._keys = KeySet(changes.values)
        self._pushes: dict[str, int] = {}
        """The numbers of the temporary pushes by scope."""
        self._known: set[PushId] = set()
        """The pushes that had set these keys before. A later one means that nobody tries exactly these values."""
        self._before: dict[str, Worker] = {}
        """The workers by name, as they were before they got the values."""
        self._applied_s: dict[str, float] = {}
        """The workers that applied the values, with the start of their first stage on the monotonic clock."""
        self._refused: list[Note] = []
        """The refusals in the answers to the pushes. A worker with a wrong clock does not report one itself."""
        self._outcome = f"pushed to {service}"
        """Why the values of the groups have ended, for the history."""

    def __enter__(self) -> Self:
        return self

    def __exit__(self, _: object, cause: BaseException | None, *__: object) -> None:
        if isinstance(cause, ObjectionError):  # A validator's message can quote a secret, and the history is permanent.
            self._outcome = "the pre-flight check failed"
        elif cause:
            self._outcome = str(cause) or "the command was interrupted"
        remaining = []
        for scope, epoch in self._pushes.items():
            try:
                self._fleet.refresh()  # After Ctrl-C, the push can still be on its way.
                present = self._fleet.snapshot(scope).assignments(scope)
                if any(value.epoch == epoch for value in present):  # Others may have replaced it.
                    self._fleet.roll_back(scope, epoch, reason=self._outcome)
            except (BrokerError, PushError) as error:
                remaining.append(f"{scope} keeps the new values until they end by themselves: {error}")
        if remaining:
            raise BrokerError("; ".join(remaining))

    def check(self, group: str) -> None:
        """Raise PushError if the workers of a group cannot show how the service would work with the values."""
        scope = f"{self._service}@{group}"
        snapshot = require_snapshot(self._fleet, scope)
        workers = snapshot.workers(scope)
        if not any(worker.is_online or worker.is_silent for worker in workers):
            raise PushError(f"no worker of {scope} is online, so none can try the values: name another group")
        self._known.update(value.push for value in self._find_values(snapshot, scope))
        for value in snapshot.overrides(self._service):
            if self._keys.overlaps(value.key) and any(worker.belongs_to(value.scope) for worker in workers):
                raise PushError(
                    f"{value.scope} has a value of its own for {value.key}, so it cannot try the one of "
                    f"{self._service}. Type `tars-settings unset {value.scope} {value.key}`, or name another group"
                )

    def dropped_entries(self) -> list[str]:
        """Return the dict entries that only the final push removes. A group's dict is merged with the service's."""
        present = self._fleet.snapshot(self._service).values(self._service)
        return [
            f"{key}.{quote_name(name)}"
            for key, new in self._changes.values.items()
            if isinstance(new, dict) and isinstance(old := look_up(present, key), dict)
            for name in old
            if name not in new
        ]

    def push(self, group: str, duration_s: int) -> PushResult:
        """Let a group use the values for so long, and a little longer. Raises PushError if a value is not used."""
        scope = f"{self._service}@{group}"
        reason = with_note(canary_marker(self._service), self._changes.reason)
        changes = replace(self._changes, reason=reason, for_s=duration_s + CANARY_MARGIN_S)
        self._before = {worker.name: worker for worker in self._fleet.snapshot().workers(scope)} | self._before

        def note_number(result: PushResult) -> None:
            self._pushes[scope] = result.epoch

        former, start_s = self._pushes.copy(), time.monotonic()
        try:
            options: dict[str, Any] = {"force": True, "timeout_s": self._timeout_s, "on_progress": note_number}
            result = self._fleet.push(scope, **asdict(changes), **options)
        except PushError:
            self._pushes = former  # Nothing was pushed, so the number can be that of a colleague.
            raise
        self._applied_s = dict.fromkeys(result.applied, start_s) | self._applied_s
        self._refused += [note for note in result.notes if note.kind == "refused"]
        unused = [note for note in result.notes if note.kind in ("hidden", "unknown", "restart")]
        for key in self._changes.values:
            if result.online and result.online == {note.worker for note in unused if overlap(note.key, key)}:
                raise PushError(
                    f"no worker of {scope} can try {key}: it has no such setting, its environment sets it, or it uses "
                    "the value after a restart. Name another group"
                )
        return result

    def check_pushes(self) -> FleetSnapshot:
        """Return the present view, in which the groups try exactly these values.

        Raises PushError if they do not any more, because somebody has changed them.
        """
        snapshot = self._fleet.snapshot(*self._pushes)
        values = [value for scope in self._pushes for value in self._find_values(snapshot, scope)]
        own = {value.push for value in values if self._pushes.get(value.scope) == value.epoch}
        ended = self._pushes.keys() - {push.scope for push in own}
        new = [value for value in values if value.push not in self._known | own]
        causes = [f"{author(value)} has changed {value.key} of {value.scope} meanwhile" for value in new]
        causes += [self._describe_end(snapshot, scope) for scope in ended]
        if causes:
            raise PushError(f"stopped, because {causes[0]}. Nothing was pushed to {self._service}")
        return snapshot

    def _describe_end(self, snapshot: FleetSnapshot, scope: str) -> str:
        """Return how the values of a group have ended."""
        later = [push for push in snapshot.history(scope) if push.epoch > self._pushes[scope]]
        is_taken_back = any(self._keys.overlaps(key) for push in later for key in (*push.values, *push.unset))
        if is_taken_back:
            return f"somebody has ended the values of {scope} meanwhile"
        return f"the time of the values of {scope} is over, as if this computer had slept"

    def _find_values(self, snapshot: FleetSnapshot, scope: str) -> list[Assignment]:
        """Return the values of these keys that apply to workers of a scope."""
        values = (value for other in snapshot.scopes(scope) for value in snapshot.assignments(other))
        return [value for value in values if self._keys.overlaps(value.key)]

    def watch(self, duration_s: float, on_progress: Callable[[float], object]) -> list[Note]:
        """Wait for new problems of the workers, and return them. The result is empty if all are fine to the end.

        *on_progress* is called with the remaining seconds. Raises BrokerError.
        """
        problems = self._refused or self._find_problems(duration_s, on_progress)
        if problems:
            first = problems[0]  # An older class can quote a secret that it refuses.
            text = f"refuses {first.key or 'the whole push'}" if first.kind == "refused" else str(first)
            self._outcome = f"{first.worker} {text}"
        return problems

    def _find_problems(self, duration_s: float, on_progress: Callable[[float], object]) -> list[Note]:
        end_s, news = time.monotonic() + duration_s, None
        while (remaining_s := end_s - time.monotonic()) > 0:
            snapshot = self.check_pushes()
            if problems := find_new_problems(self._before, self._workers(snapshot), self._pushes, self._clean_exits()):
                return problems
            on_progress(remaining_s)
            news = self._fleet.wait_for_news(news, min(remaining_s, PROGRESS_INTERVAL_S))
        self._fleet.refresh()  # The connection may have been lost meanwhile.
        snapshot = self.check_pushes()
        workers = self._workers(snapshot)
        online = {worker.name for worker in workers if worker.is_online}
        lost = [name for name, worker in self._before.items() if worker.is_online and name not in online]
        late = [worker.name for worker in workers if worker.is_online and not snapshot.is_up_to_date(worker)]
        return [
            *find_new_problems(self._before, workers, self._pushes, self._clean_exits()),
            *(Note(name, "left") for name in lost),
            *(Note(name, "late") for name in late),
        ]

    def _clean_exits(self) -> set[str]:
        """Return the workers that applied the values and then exited once, cleanly. More exits are a restart loop."""
        exits = [it for it in departures(self._fleet) if it.at_s > self._applied_s.get(it.worker.name, math.inf)]
        counts = Counter(it.worker.name for it in exits)
        return {it.worker.name for it in exits if it.is_clean and counts[it.worker.name] == 1}

    def _workers(self, snapshot: FleetSnapshot) -> list[Worker]:
        return sorted({worker for scope in self._pushes for worker in snapshot.workers(scope)})


def find_new_problems(
    before: Mapping[str, Worker],
    workers: Iterable[Worker],
    pushes: Mapping[str, int],
    may_restart: Collection[str] = (),
) -> list[Note]:
    """Return what workers refuse of some pushes, and the problems that they did not have before.

    A restart is a problem unless the worker's name is in *may_restart*.
    """
    restarted = [worker.name for worker in workers if has_restarted(before.get(worker.name, worker), worker)]
    known = {_without_numbers(note) for worker in before.values() for note in read_report(worker)}
    return [Note(name, "restarted") for name in restarted if name not in may_restart] + [
        note
        for worker in workers
        if worker.is_online
        for note in read_report(worker)
        if (note.kind == "refused" and pushes.get(note.scope) == note.epoch)
        or (note.kind == "reported" and _without_numbers(note) not in known)
    ]


def has_restarted(before: Worker, worker: Worker) -> bool:
    """Return whether another process has taken the place of a worker.

    Workers with earlier releases do not name their process. They may have restarted if they were offline.
    """
    if not before.is_online:
        return False
    return worker.status.run != before.status.run if worker.is_online else not before.status.run


def _without_numbers(note: Note) -> tuple[str, str]:
    """Return a text that stays the same while `disk: 91% full` becomes `disk: 92% full`."""
    return note.worker, re.sub(r"\d+", "", note.message)
