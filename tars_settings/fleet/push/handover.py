"""What becomes of a callback's call if its process exits cleanly in the middle of it, as when a pool recycles it.

That process has not applied the push. Its host owes the call instead, until one of these happens:

=============================================  ==========================================================
On the host                                    Outcome
=============================================  ==========================================================
A process finishes the call                    The host has loaded the values
A process fails                                The caller reports that failure
Processes are online, but none runs the call   The host has loaded the values, once they have had time to
                                               begin a call. A short call is never listed as running
No process comes online in the grace period    Unknown, but no failure: a callback may stop its worker
=============================================  ==========================================================

This module does no I/O.
"""

import math
from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from tars_settings.fleet.observer.observer import Departure
from tars_settings.fleet.push.result import WorkerKey
from tars_settings.fleet.snapshot.calls import failed_calls, running_calls
from tars_settings.fleet.snapshot.workers import Worker
from tars_settings.protocol.status import PushId

SETTLE_S = 4.0
"""How long a new process gets to report its first load. Until then, it may only look idle.

The manual promises three seconds in which to begin a load, and a worker lists a call one second after it has begun.
"""


@dataclass
class Handover:
    """The state of the hosts on which a process has exited cleanly in the middle of a call."""

    exited: set[str] = field(default_factory=set)
    """The names of those processes, unless another process has finished the call under the same name."""
    finished: set[str] = field(default_factory=set)
    """The workers of these hosts that have finished the call."""
    interrupted: list[WorkerKey] = field(default_factory=list)
    """The calls of the exited processes, on the hosts where no process has finished."""
    owed: list[WorkerKey] = field(default_factory=list)
    """The calls to wait for. While no process of a host runs the call, the interrupted calls stand in for it."""
    next_s: float = math.inf
    """When the state may change without any report, on the monotonic clock."""


class _Host(NamedTuple):
    service: str
    instance: str


class _Process(NamedTuple):
    host: _Host
    run: str


class HandoverTracker:
    """Follows the calls for the pushes that *is_awaited* selects.

    Thread-safe: what it remembers only grows.
    """

    def __init__(self, is_awaited: Callable[[PushId], bool], reconnect_wait_s: float) -> None:
        self._is_awaited = is_awaited
        self._grace_s = reconnect_wait_s + SETTLE_S
        """How long a successor may take to appear. Its first status can come as late as its first load."""
        self._first_seen_s: dict[_Process, float] = {}
        self._begun: set[_Process] = set()
        """The processes that were seen running a call."""
        self._finished: dict[_Host, set[str]] = {}
        """The names of the workers that have finished their calls."""

    def update(self, workers: Iterable[Worker], departures: Iterable[Departure], now_s: float) -> Handover:
        """Record the latest statuses, and return the state. *departures* are all since the wait began, oldest first."""
        online = defaultdict[_Host, list[Worker]](list)
        for worker in workers:
            if worker.is_online:
                self._first_seen_s.setdefault(_process_of(worker), now_s)
                self._record_status(worker)
                online[_host_of(worker)].append(worker)
        exits = defaultdict[_Host, list[Departure]](list)
        for departure in departures:
            if departure.is_clean:
                self._record_status(departure.worker)
                if self._list_running([departure.worker]):
                    exits[_host_of(departure.worker)].append(departure)

        handover = Handover()
        for host, host_exits in exits.items():
            self._add_host(handover, host, online[host], host_exits, now_s)
        return handover

    def _record_status(self, worker: Worker) -> None:
        process = _process_of(worker)
        if self._list_running([worker]):
            self._begun.add(process)
        elif process in self._begun and not self._has_failed(worker):
            self._record_finished(worker)

    def _record_finished(self, worker: Worker) -> None:
        self._finished.setdefault(_host_of(worker), set()).add(worker.name)

    def _add_host(
        self, handover: Handover, host: _Host, online: Sequence[Worker], exits: Sequence[Departure], now_s: float
    ) -> None:
        """Add to *handover* a host whose processes in *exits* have left in the middle of a call."""
        running = self._list_running(online)
        has_failed = any(map(self._has_failed, online))
        end_s = self._find_end_s(online, exits[-1])
        if now_s >= end_s and not running and not has_failed:
            for worker in online:
                self._record_finished(worker)

        finished = self._finished.get(host, set()).copy()
        handover.finished |= finished
        handover.exited |= {departure.worker.name for departure in exits} - finished
        if finished:
            return
        interrupted = self._list_running(departure.worker for departure in exits)
        handover.interrupted += interrupted
        if has_failed:
            return
        if running:
            handover.owed += running
        elif now_s < end_s:
            handover.owed += interrupted
            handover.next_s = min(handover.next_s, end_s)

    def _find_end_s(self, online: Sequence[Worker], last_exit: Departure) -> float:
        """Return when to stop waiting for a host on which no process runs the call."""
        grace_end_s = last_exit.at_s + self._grace_s
        if not online:
            return grace_end_s
        first_seen_s = min(self._first_seen_s[_process_of(worker)] for worker in online)
        # A caller that looks only now and then sees a process later than it has arrived.
        return min(first_seen_s, grace_end_s) + SETTLE_S

    def _list_running(self, workers: Iterable[Worker]) -> list[WorkerKey]:
        running = []
        for worker in workers:
            for call in running_calls(worker.status):
                if self._is_awaited(call.push):
                    running.append(WorkerKey(worker.name, "", call.message))
        return running

    def _has_failed(self, worker: Worker) -> bool:
        """Return whether a call has failed. While a process runs another call, that one may still repair it."""
        if self._list_running([worker]):
            return False
        return any(self._is_awaited(call.push) for call in failed_calls(worker.status))


def _host_of(worker: Worker) -> _Host:
    return _Host(worker.service, worker.instance)


def _process_of(worker: Worker) -> _Process:
    return _Process(_host_of(worker), worker.status.run)
