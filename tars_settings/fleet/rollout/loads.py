"""Following the `on_change` callbacks that canaries run for a rollout, such as one that loads a model.

=====================================  ========================================================================
A running callback of a process that   keeps a stage from passing
=====================================  ========================================================================
was online before its stage            always
came online during its stage           until that callback has ended in any process since the host last started
=====================================  ========================================================================

Without the second row, a pool that recycles its processes could always have one that is loading.
This module does no I/O.
"""

import math
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field

from tars_settings.fleet.observer.observer import Departure
from tars_settings.fleet.push.result import WorkerKey
from tars_settings.fleet.rollout.monitor import identify
from tars_settings.fleet.snapshot.calls import Call, failed_calls, running_calls
from tars_settings.fleet.snapshot.notes import Note
from tars_settings.fleet.snapshot.workers import Worker, is_pod

SETTLE_S = 3.0
"""How long a new process gets to report its first load, and a process whose callback has ended to restart.

Otherwise a stage would judge a host at the very moment at which it only looks idle.
"""


@dataclass
class _Process:
    is_new: bool
    """Whether it came online after its stage began."""
    arrived_s: float = -math.inf
    """When a new process was first seen, on the monotonic clock."""
    running: list[str] = field(default_factory=list)
    """The callbacks that it was running for the rollout in its latest status."""
    has_run_callback: bool = False
    has_exited: bool = False


@dataclass
class _Host:
    """What the processes of a host have done since the host last had no process online."""

    ended: set[str] = field(default_factory=set)
    """The callbacks that have ended. A reported failure aborts the rollout anyway."""
    has_new_process: bool = False
    settles_at_s: float = -math.inf
    """On the monotonic clock."""
    awaits_successor: bool = False
    """Whether the host must start a new process before the stage can pass.

    That is so if a process has exited during a callback that has not ended on its host yet, or if the host's last
    process has exited after running one. A pod is not awaited after its last process exits.
    """

    def record_arrival(self, now_s: float) -> None:
        """Record a new process. Give the host's first new process, or an awaited one, time to report a callback.

        Other processes get no such time. A busy pool starts new ones all the time, so the wait would never end.
        """
        if self.awaits_successor or not self.has_new_process:
            self.settles_at_s = now_s + SETTLE_S
        self.has_new_process = True
        self.awaits_successor = False


class Loads:
    """Decides which callbacks a rollout still waits for."""

    def __init__(self) -> None:
        self._processes: dict[tuple[str, str], _Process] = {}
        """The processes by worker name and run ID."""
        self._hosts = defaultdict[str, _Host](_Host)
        """By instance name."""

    def begin_stage(self, workers: Iterable[Worker]) -> None:
        """Record the workers that a stage adds, before they get the values."""
        for worker in workers:
            if worker.is_online:
                self._processes[identify(worker)] = _Process(is_new=False)

    def record(
        self, workers: Iterable[Worker], departures: Iterable[Departure], stages: Mapping[str, int], now_s: float
    ) -> None:
        """Record the state of the stages' online *workers*. *stages* has the revision of each stage, by scope."""
        for departure in departures:
            if departure.is_clean:
                self._record_exit(departure)
        for worker in workers:
            self._record_status(worker, _name_callbacks(running_calls(worker.status), stages), now_s)

    def find_awaited(self, workers: Iterable[Worker]) -> tuple[WorkerKey, ...]:
        """Return the callbacks that keep a stage from passing. *workers* must have been recorded."""
        awaited = []
        for worker in workers:
            process, host = self._processes[identify(worker)], self._hosts[worker.instance]
            for callback in process.running:
                if not process.is_new or callback not in host.ended:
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
        """Return whether a host may be about to restart, to return, or to report a first load."""
        return self.awaits_successor or any(now_s < host.settles_at_s for host in self._hosts.values())

    def _record_exit(self, departure: Departure) -> None:
        worker = departure.worker
        process = self._processes.get(identify(worker))
        if process is None or process.has_exited:
            return
        process.has_exited = True
        host = self._hosts[worker.instance]
        if departure.is_host_online:
            if not host.ended.issuperset(process.running):
                host.awaits_successor = True
        else:
            # The host's last process has left. Wait for a new one in two cases (see `_Host.awaits_successor`):
            # - The process has run a callback, which may have made it exit to restart with the new values.
            # - The host already awaits a successor. When `stt@pi` exits, its successor `stt@pi~2` takes over the name
            #   `stt@pi`, and that looks like one more exit, although `stt@pi~2` is about to return under that name.
            # Never wait for a pod: its replacement has another name, and so counts as another host.
            will_return = (process.has_run_callback or host.awaits_successor) and not is_pod(worker)
            self._hosts[worker.instance] = _Host(awaits_successor=will_return)

    def _record_status(self, worker: Worker, running: list[str], now_s: float) -> None:
        host = self._hosts[worker.instance]
        if identify(worker) not in self._processes:
            self._processes[identify(worker)] = _Process(is_new=True, arrived_s=now_s)
            host.record_arrival(now_s)
        process = self._processes[identify(worker)]
        # Ignore a status that was read before the exit of its process was recorded: it is out of date.
        if process.has_exited:
            return
        ended = set(process.running).difference(running)
        host.ended |= ended
        process.running = running
        if running:
            process.has_run_callback = True
        if ended and not process.is_new:
            host.settles_at_s = now_s + SETTLE_S


def find_failed_callbacks(workers: Iterable[Worker], stages: Mapping[str, int]) -> list[Note]:
    """Return a note for each callback of the online *workers* that has failed on the values of a stage."""
    notes = []
    for worker in workers:
        for message in _name_callbacks(failed_calls(worker.status), stages):
            notes.append(Note(worker.name, "failed", message=message))
    return notes


def _name_callbacks(calls: Sequence[Call], stages: Mapping[str, int]) -> list[str]:
    """Return the distinct messages of the calls that belong to a stage."""
    messages = [call.message for call in calls if stages.get(call.push.scope) == call.push.epoch]
    return list(dict.fromkeys(messages))
