"""Following the `on_change` callbacks that canaries run for a rollout, such as one that loads a model.

=====================================  ========================================================================
A running callback of a process that   keeps a stage from passing
=====================================  ========================================================================
was online before its stage            always
came online during its stage           until its host has loaded the values with that callback
=====================================  ========================================================================

Without the second row, a pool that recycles its processes could always have one that is loading.

A host has loaded the values once a call has ended in one of its processes, since the host last had no process online.
A call in a process from before the stage may only have asked for a restart, so it counts only while that process stays.

This module does no I/O.
"""

import math
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace

from tars_settings.fleet.observer.observer import Departure
from tars_settings.fleet.push.handover import SETTLE_S
from tars_settings.fleet.push.result import WorkerKey
from tars_settings.fleet.rollout.monitor import identify
from tars_settings.fleet.snapshot.calls import Call, calls_failed_at_crash, failed_calls, running_calls
from tars_settings.fleet.snapshot.notes import Note
from tars_settings.fleet.snapshot.workers import Worker, is_pod


@dataclass
class _Process:
    is_new: bool
    """Whether it came online after its stage began."""
    arrived_s: float = -math.inf
    """When a new process was first seen, on the monotonic clock."""
    running: list[str] = field(default_factory=list)
    """The callbacks that it was running for the rollout in its latest status."""
    ended: frozenset[str] = frozenset()
    """The callbacks that it was running in an earlier status only. A reported failure aborts the rollout anyway."""
    has_exited: bool = False


@dataclass
class _Host:
    """What the processes of a host have done since the host last had no process online."""

    ended_in_new: set[str] = field(default_factory=set)
    """The callbacks that have ended in a new process, even if that process has left since."""
    ended_in_older: dict[str, frozenset[str]] = field(default_factory=dict)
    """The callbacks that have ended in each process from before the stage that is still online, by run ID."""
    has_new_process: bool = False
    settles_at_s: float = -math.inf
    """On the monotonic clock."""
    awaits_successor: bool = False
    """Whether the host must start a new process before the stage can pass.

    That is so if a process has exited during or after a callback, and the host is left without a load by that callback.
    A pod is not awaited after its last process exits.
    """

    def has_loaded(self, *callbacks: str) -> bool:
        """Return whether each of the callbacks has loaded the values on this host."""
        return self.ended_in_new.union(*self.ended_in_older.values()).issuperset(callbacks)

    def record_arrival(self, process: _Process, now_s: float) -> None:
        """Record an arrival. Give the host's first new process, or an awaited one, time to report a callback.

        Other processes get no such time. A busy pool starts new ones all the time, so the wait would never end.
        """
        if self.awaits_successor or not self.has_new_process:
            self.settles_at_s = now_s + SETTLE_S
        self.has_new_process |= process.is_new
        self.awaits_successor = False


class Loads:
    """Decides which callbacks a rollout still waits for."""

    def __init__(self) -> None:
        self._processes: dict[tuple[str, str], _Process] = {}
        """The processes by worker name and run ID."""
        self._runs: dict[tuple[str, str], _Process] = {}
        """The processes by instance name and run ID. Both stay the same if a process changes its name (H3)."""
        self._hosts = defaultdict[str, _Host](_Host)
        """By instance name."""

    def begin_stage(self, workers: Iterable[Worker]) -> None:
        """Record the workers that a stage adds, before they get the values."""
        for worker in workers:
            if worker.is_online:
                self._add_process(worker, _Process(is_new=False))

    def record(
        self, workers: Iterable[Worker], departures: Sequence[Departure], stages: Mapping[str, int], now_s: float
    ) -> None:
        """Record the state of the stages' online *workers*. *stages* has the revision of each stage, by scope.

        *departures* must be at least as recent as *workers*. It may repeat those of earlier calls.
        """
        self._record_exits(departures)
        for worker in workers:
            self._record_status(worker, _name_callbacks(running_calls(worker.status), stages), now_s)
        # A process that is seen for the first time may have left already, and the next call may lack its departure.
        self._record_exits(departures)

    def find_awaited(self, workers: Iterable[Worker]) -> tuple[WorkerKey, ...]:
        """Return the callbacks that keep a stage from passing. *workers* must have been recorded."""
        awaited = []
        for worker in workers:
            process, host = self._processes[identify(worker)], self._hosts[worker.instance]
            for callback in process.running:
                if not process.is_new or not host.has_loaded(callback):
                    awaited.append(WorkerKey(worker.name, "", callback))
        return tuple(awaited)

    def has_arrived_since(self, name: str, time_s: float) -> bool:
        """Return whether a worker's process came online after a time on the monotonic clock."""
        return any(process.arrived_s > time_s for (other, _), process in self._processes.items() if other == name)

    @property
    def awaits_successor(self) -> bool:
        """Whether any host has yet to start a process that takes over the callback of one that has left."""
        return any(host.awaits_successor for host in self._hosts.values())

    def is_settling(self, now_s: float) -> bool:
        """Return whether a host may be about to restart, or to report a first load."""
        return any(now_s < host.settles_at_s for host in self._hosts.values())

    def _add_process(self, worker: Worker, process: _Process) -> None:
        self._processes[identify(worker)] = process
        self._runs[worker.instance, worker.status.run] = process

    def _record_exits(self, departures: Iterable[Departure]) -> None:
        for departure in departures:
            if departure.is_clean:
                self._record_exit(departure)

    def _record_exit(self, departure: Departure) -> None:
        worker = departure.worker
        process = self._processes.get(identify(worker))
        if process is None or process.has_exited:
            return
        process.has_exited = True
        host = self._hosts[worker.instance]
        host.ended_in_older.pop(worker.status.run, None)
        begun = process.ended.union(process.running)
        if departure.is_host_online:
            if not host.has_loaded(*begun):
                host.awaits_successor = True
        else:
            # The host's last process has left. Wait for a new one in two cases (see `_Host.awaits_successor`):
            # - The process has run a callback, which may have made it exit to restart with the new values.
            # - The host already awaits a successor. When `stt@pi` exits, its successor `stt@pi~2` takes over the name
            #   `stt@pi`, and that looks like one more exit, although `stt@pi~2` is about to return under that name.
            # Never wait for a pod: its replacement has another name, and so counts as another host.
            will_return = (bool(begun) or host.awaits_successor) and not is_pod(worker)
            self._hosts[worker.instance] = _Host(awaits_successor=will_return)

    def _record_arrival(self, worker: Worker, now_s: float) -> None:
        # A process that has only changed its name keeps its record. If an older one counted as new from then on, its
        # request for a restart would count as a load.
        known = self._runs.get((worker.instance, worker.status.run))
        process = replace(known, has_exited=False) if known else _Process(is_new=True, arrived_s=now_s)
        self._add_process(worker, process)
        self._hosts[worker.instance].record_arrival(process, now_s)

    def _record_status(self, worker: Worker, running: list[str], now_s: float) -> None:
        if identify(worker) not in self._processes:
            self._record_arrival(worker, now_s)
        process, host = self._processes[identify(worker)], self._hosts[worker.instance]
        # Ignore a status that was read before the exit of its process was recorded: it is out of date.
        if process.has_exited:
            return
        just_ended = set(process.running).difference(running)
        process.running = running
        process.ended |= just_ended
        if process.is_new:
            host.ended_in_new |= process.ended
            return
        host.ended_in_older[worker.status.run] = process.ended
        if just_ended:
            # The callback may have asked for a restart, so give the process time to exit.
            host.settles_at_s = now_s + SETTLE_S


def find_failed_callbacks(workers: Iterable[Worker], stages: Mapping[str, int]) -> list[Note]:
    """Return a note for each callback of the online or crashed *workers* that has failed on the values of a stage."""
    notes = []
    for worker in workers:
        calls = failed_calls(worker.status) + calls_failed_at_crash(worker.status)
        for message in _name_callbacks(calls, stages):
            notes.append(Note(worker.name, "failed", message=message))
    return notes


def _name_callbacks(calls: Sequence[Call], stages: Mapping[str, int]) -> list[str]:
    """Return the distinct messages of the calls that belong to a stage."""
    messages = [call.message for call in calls if stages.get(call.push.scope) == call.push.epoch]
    return list(dict.fromkeys(messages))
