"""Whether workers run what the files say, once `apply` has nothing left to push.

The rule is that of a push, and also holds if an earlier run has pushed the values: every online worker must have
finished with them, callbacks included, without objecting.
"""

import time
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import NamedTuple

from tars_settings.fleet.apply.comparison import DesiredScope, find_pruning
from tars_settings.fleet.observer.observer import Observer
from tars_settings.fleet.push.handover import HandoverTracker
from tars_settings.fleet.push.publisher import Timeouts
from tars_settings.fleet.push.renames import Renames
from tars_settings.fleet.snapshot import FleetSnapshot, Note
from tars_settings.fleet.snapshot.calls import failed_calls, running_calls
from tars_settings.fleet.snapshot.workers import Worker, has_received


class Outcome(NamedTuple):
    """How the fleet compares with the files. Values are named as in `debug of app`."""

    different: Sequence[str]
    """The values that would have to be pushed again, as after someone else's push."""
    surplus: Sequence[str]
    """The pushed values that the files lack, and that only pruning would remove."""
    rejections: Sequence[Note]
    unfinished: Sequence[Note]

    @property
    def is_ok(self) -> bool:
        """Whether the values of the files are stored, and every online worker has finished with them."""
        return not (self.different or self.rejections or self.unfinished)


def find_outcome(
    snapshot: FleetSnapshot, desired: Mapping[str, DesiredScope], unfinished: Sequence[Note], *, prune: bool
) -> Outcome:
    """Compare the fleet with the files again. *unfinished* is the result of `wait_for_workers`."""
    different, surplus = [], []
    for scope, wanted in desired.items():
        different += [f"{key} of {scope}" for key in Renames(snapshot, scope).diff(wanted.values)]
        unlisted = [f"{key} of {scope}" for key in find_pruning(snapshot, scope, wanted).unset]
        if prune:
            different += unlisted
        else:
            surplus += unlisted
    return Outcome(different, surplus, _find_rejections(snapshot, desired), unfinished)


def wait_for_workers(
    observer: Observer, wait_for_news: Callable[[object, float], object], scopes: Collection[str], timeouts: Timeouts
) -> list[Note]:
    """Block until the online workers have finished with the values of these scopes. Return those that have not.

    A worker needs to be finished only once. In a busy fleet, there may be no moment at which all of them are. If a
    process exits cleanly in the middle of a call, its host owes that call. *wait_for_news* is `Fleet.wait_for_news`.
    """
    start_s, news = time.monotonic(), wait_for_news(None, 0)
    handovers = HandoverTracker(lambda push: push.scope in scopes, observer.client.runtime.reconnect_wait_s)
    snapshot = observer.snapshot()
    notes = _find_unfinished(snapshot, scopes)
    handover = handovers.update(snapshot.workers(), (), start_s)
    ever_awaited = set[str]()
    while notes:
        awaited = {note.worker for note in notes}
        ever_awaited |= awaited
        is_unacknowledged = any(note.kind == "waiting" for note in notes)
        timeout_s = timeouts.acknowledgements_s if is_unacknowledged else timeouts.callbacks_s
        left_s = start_s + timeout_s - time.monotonic()
        if left_s <= 0:
            break
        news = wait_for_news(news, min(left_s, max(0.0, handover.next_s - time.monotonic())))
        snapshot = observer.snapshot()
        handover = handovers.update(snapshot.workers(), observer.departures(start_s), time.monotonic())
        own = [note for note in _find_unfinished(snapshot, scopes) if note.worker in awaited]
        owed = [Note(call.worker, "running", message=call.message) for call in handover.owed]
        notes = list(dict.fromkeys([*own, *owed]))

    # A worker that crashed or was killed is no longer online, but has not finished. The values may be the cause.
    for departure in observer.departures(start_s):
        worker = departure.worker
        if worker.name not in ever_awaited or departure.is_clean:
            continue
        if departure.crash or _list_open_work(observer.snapshot(), worker, scopes):
            notes.append(Note(worker.name, "left"))
    return notes


def _find_unfinished(snapshot: FleetSnapshot, scopes: Collection[str]) -> list[Note]:
    online = set[Worker]()
    for scope in scopes:
        online.update(worker for worker in snapshot.workers(scope) if worker.is_online)
    notes = []
    for worker in sorted(online):
        notes += _list_open_work(snapshot, worker, scopes)
    return notes


def _list_open_work(snapshot: FleetSnapshot, worker: Worker, scopes: Collection[str]) -> list[Note]:
    """Return notes if a worker has yet to receive the values of these scopes, or is still loading them."""
    journals = []
    for scope in worker.scopes:
        if scope in scopes:
            journals += snapshot.pushes.store.journals(scope)
    notes = [] if has_received(worker, journals) else [Note(worker.name, "waiting")]
    callbacks = dict.fromkeys(call.message for call in running_calls(worker.status) if call.push.scope in scopes)
    return notes + [Note(worker.name, "running", message=callback) for callback in callbacks]


def _find_rejections(snapshot: FleetSnapshot, scopes: Collection[str]) -> list[Note]:
    """Return the workers' rejections of values in these scopes, and the callbacks that have failed on them."""
    rejections = []
    for worker in snapshot.workers():
        if worker.status.refused:
            rejections += [note for note in snapshot.notes(worker) if note.kind == "refused" and note.scope in scopes]
        # Skip the failure of a callback that is running again for these scopes, because the new call may succeed.
        running = {call.callback for call in running_calls(worker.status) if call.push.scope in scopes}
        failures = [failure for failure in failed_calls(worker.status) if failure.callback not in running]
        messages = dict.fromkeys(failure.message for failure in failures if failure.push.scope in scopes)
        rejections += [Note(worker.name, "failed", message=message) for message in messages]
    return rejections
