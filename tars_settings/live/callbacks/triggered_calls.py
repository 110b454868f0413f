"""Making an acknowledgement wait for the callbacks that its push has triggered, and reporting those that fail (H2)."""

import math
import time
from operator import attrgetter
from typing import Any, NamedTuple

from tars_settings.connection.fork import process_lock
from tars_settings.limits import MAX_STATUS_ITEMS, MAX_STATUS_TEXT_LENGTH
from tars_settings.live.binding.binding import Binding
from tars_settings.live.callbacks.callback import Callback, FinishedCall
from tars_settings.protocol.status import Refusal
from tars_settings.protocol.store import JournalStore
from tars_settings.settings.model import Settings


class _Trigger(NamedTuple):
    """An update for which a callback must be called."""

    settings: Settings
    old_store: JournalStore
    new_store: JournalStore


class _Failure(NamedTuple):
    """A call that failed, with a report for each push that triggered it."""

    call: FinishedCall
    reports: list[Refusal]


class TriggeredCalls:
    """The calls that a worker's next status waits for, for at most *wait_s* of real time.

    Any thread may call `add` and `remove`, and read `failed`. The rest belongs to the client's thread.
    """

    def __init__(self, wait_s: float) -> None:
        self._wait_s = wait_s
        self._callbacks: tuple[Callback[Any], ...] = ()
        self.reset()

    def reset(self) -> None:
        """Forget all calls. A forked child does not answer for those of its parent."""
        self._awaited: dict[Callback[Any], _Trigger] = {}
        self._failures: dict[Callback[Any], _Failure] = {}
        self._end_s = math.inf
        self.is_unreported = False
        """Whether a callback has been triggered since the last status."""
        self.failed: tuple[Refusal, ...] = ()
        """The failures as of the last `poll`. Each is reported until the next call of its callback ends."""

    def add(self, callback: Callback[Any]) -> None:
        """Wait for this callback from now on."""
        if self._wait_s:
            with process_lock:
                self._callbacks = (*self._callbacks, callback)

    def remove(self, binding: Binding[Any]) -> None:
        """Stop waiting for new calls of a closed class."""
        with process_lock:
            self._callbacks = tuple(callback for callback in self._callbacks if callback.binding is not binding)

    def record_update(
        self, binding: Binding[Any], old: Settings, new: Settings, *, old_store: JournalStore, new_store: JournalStore
    ) -> None:
        """Wait for the callbacks that an update of a class has triggered. The stores show which pushes it contains."""
        for callback in self._callbacks:
            if callback.binding is binding and callback.is_triggered_by(old, new):
                earlier = self._awaited.get(callback)  # One call may cover both updates.
                self._awaited[callback] = _Trigger(new, earlier.old_store if earlier else old_store, new_store)
                self._end_s = min(self._end_s, time.monotonic() + self._wait_s)
                self.is_unreported = True

    def record_report(self) -> None:
        """Record that the published status covers all calls so far."""
        self.is_unreported = False

    @property
    def left_s(self) -> float:
        """How long the current wait lasts at most. Infinity if there is none."""
        return self._end_s - time.monotonic()

    def poll(self) -> bool:
        """Record the calls that have ended, and return whether the status must still wait for others."""
        for callback, trigger in list(self._awaited.items()):
            call = callback.last_call
            if call and not callback.is_triggered_by(call.settings, trigger.settings):
                del self._awaited[callback]
                if call.failure:
                    self._failures[callback] = _Failure(call, _describe_failure(callback, call, trigger))
        if not self._awaited or self.left_s <= 0:
            self._awaited, self._end_s = {}, math.inf

        reports = []
        for callback, failure in list(self._failures.items()):
            if callback.last_call is failure.call:
                reports += failure.reports
            else:
                del self._failures[callback]
        self.failed = tuple(reports[:MAX_STATUS_ITEMS])
        return bool(self._awaited)


def _describe_failure(callback: Callback[Any], call: FinishedCall, trigger: _Trigger) -> list[Refusal]:
    """Return a report for each push of an update, the latest first. An expired override, for example, has none."""
    message = f"{callback.subject} {call.failure}"[:MAX_STATUS_TEXT_LENGTH]
    reports = []
    for scope in sorted(trigger.new_store.scopes):
        for epoch in _epochs(trigger.new_store, scope) - _epochs(trigger.old_store, scope):
            reports.append(Refusal(scope, epoch, message=message))
    return sorted(reports, key=attrgetter("epoch"), reverse=True)


def _epochs(store: JournalStore, scope: str) -> set[int]:
    epochs: set[int] = set()
    for journal in store.journals(scope):
        epochs.update(delta.epoch for delta in journal.deltas)
    return epochs
