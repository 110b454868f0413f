"""One *run* of a handle, which lasts from a start until the next close.

It has two parts:

- A `Binding` holds the latest valid settings of the handle's class, and builds new ones for each push.
- A *worker* holds the connection to the broker, and has a thread. All classes of one service in a process share it.
  There is none without a fleet, or if the kill switch `TARS_SETTINGS_FOLLOW` has *frozen* the process.

For each push, the worker's thread updates the binding, which replaces `Live.current` and wakes iterators and callbacks.

A run keeps its parts for good, and a closed run never starts again: the handle gets a new one. So a close, a wait or
an iterator that outlasts its run cannot affect the next. Only a callback's call does, because it changes the
application: the next run waits for it.
"""

import asyncio
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING

from pydantic import ValidationError

from tars_settings.connection.client import Client
from tars_settings.live.binding.binding import Binding, read_values
from tars_settings.live.callbacks.callback import Callback, Subscription
from tars_settings.live.callbacks.early_reads import forget_first_object
from tars_settings.live.change import Change
from tars_settings.live.cursor import Cursor
from tars_settings.live.joined_classes import update_binding
from tars_settings.live.process.ending import Ending
from tars_settings.live.watch import Watch
from tars_settings.live.worker import LocalWorker, leave_worker
from tars_settings.logs import GuardedLogger
from tars_settings.protocol.status import Status
from tars_settings.settings.model import Settings

if TYPE_CHECKING:
    from tars_settings.live.work.tracker import Tracker

PROBLEM_REPORT_DELAY_S = 1.0
"""How long calls of `set_problem` are batched into one report.

Otherwise, a problem whose text has a fast-changing number would cause a flood of statuses.
"""

_log = GuardedLogger()


class Run[S: Settings]:
    """A binding and its worker, and the iterators, callbacks and waits that end with them.

    *read_current* returns the handle's `current`. *predecessors* are the result of the last run's `list_unsettled`.
    """

    def __init__(
        self,
        binding: Binding[S],
        worker: LocalWorker | None,
        read_current: Callable[[], S],
        predecessors: Iterable[Callback[S]],
        *,
        is_fetched: bool,
    ) -> None:
        self.binding = binding
        self.worker = worker
        self.is_fetched = is_fetched
        """Whether the application has joined an object that `fetch` returned."""
        self._read_current = read_current
        self._has_waited = False
        self._callbacks: list[Callback[S]] = []
        self._predecessors = list(predecessors)
        """The callbacks of earlier runs that no callback of this run has taken over from."""

    @property
    def current(self) -> S:
        """The settings that the application reads."""
        return self._read_current()

    @property
    def client(self) -> Client | None:
        """The client that receives this class's pushes. None without live updates."""
        return self.worker.client if self.worker else None

    @property
    def is_closed(self) -> bool:
        """Whether the run has ended."""
        return self.binding.is_closed

    def close(self, ending: Ending) -> None:
        """Stop the updates, wake whoever waits for one, and leave the worker. Thread-safe and idempotent."""
        if not self.is_closed:
            forget_first_object(self.binding)
        self.binding.close()
        self.binding.notifier.notify()
        if self.worker:
            leave_worker(self.worker, self.binding, ending=ending)

    # Reports to operators

    def status(self) -> Status:
        """Return the status that the worker reports."""
        return self.worker.status() if self.worker else Status("offline")

    def wake(self) -> None:
        """Make the worker publish its status if that has changed."""
        if self.worker:
            self.worker.client.wake()

    def release_status(self) -> None:
        """Let the worker publish a status that it has held back for callbacks that were yet to be added."""
        self.binding.awaits_callbacks = False
        self.wake()

    def set_problem(self, subject: str, text: str | None) -> None:
        """Implement `Live.set_problem`."""
        if self.binding.set_problem(subject, text, masks_subject=True) and self.worker:
            self.worker.client.wake(PROBLEM_REPORT_DELAY_S)

    def connect_tracker(self, tracker: Tracker) -> None:
        """Count work under this run's values, and have the worker poll the counts."""
        tracker.binding, self.binding.tracker = self.binding, tracker
        self.wake()

    # Waiting for the fleet

    def wait_until_ready(self, timeout_s: float | None) -> bool:
        """Block until the worker has caught up, or the run ends. Return whether the worker is ready."""
        self.binding.notifier.wait(lambda: self.is_closed or self._is_ready(), timeout_s)
        return self._finish_wait()

    async def wait_until_ready_async(self, timeout_s: float | None) -> bool:
        """Like `wait_until_ready`, but without blocking the event loop."""
        await self.binding.notifier.wait_async(lambda: self.is_closed or self._is_ready(), timeout_s)
        return self._finish_wait()

    def _is_ready(self) -> bool:
        return self.worker is None or self.worker.client.state == "ready"

    def _finish_wait(self) -> bool:
        """Return whether the worker is ready. After the first wait, also record the settings as in use.

        An application typically waits, and then reads a setting with the restart flag, such as a port. A change that
        arrived during the wait therefore needs no restart, but any later one does.
        """
        is_ready = self._is_ready()
        # Do this even if the worker is not ready, because the application may go on with the values that it has.
        if not self._has_waited:
            self._has_waited = True
            self.binding.mark_in_use()
            # Only `fetch` gives the fleet's values before this wait, so only its object counts as read already.
            if not self.is_fetched:
                self.binding.first_readable = self.current
            self.wake()
        return is_ready

    # Iterators and callbacks

    def watch(self, keys: tuple[str, ...]) -> Watch[S]:
        """Return an iterator over the changes of *keys* until this run ends."""
        self.binding.watched_keys.update(keys)
        return Watch(self.binding.notifier, self._read_unless_closed, keys)

    def _read_unless_closed(self) -> S | None:
        # Take the lock, or a reader that is already awake could get new settings before their status and masks.
        with self.binding.notifier.lock:
            return None if self.is_closed else self.current

    def start_callbacks(
        self,
        subscriptions: Iterable[Subscription[S]],
        loop: asyncio.AbstractEventLoop | None,
        seen: S,
        first_values: Change[S] | None = None,
    ) -> list[Callback[S]]:
        """Call callbacks until this run ends, and at once if the settings differ from those in *seen*."""
        callbacks = []
        with self._adding_callbacks():
            for subscription in subscriptions:
                callback = self._add_callback(subscription, loop, seen)
                if predecessor := self._pop_predecessor(callback):
                    callback.succeed(predecessor)
                if first_values:
                    callback.offer_first_values(first_values)
                callback.announce_missed_change(seen)
                self.binding.start_thread(callback.start)
                callbacks.append(callback)
        return callbacks

    def start_late_callback(self, subscription: Subscription[S], loop: asyncio.AbstractEventLoop | None) -> None:
        """Call a callback until this run ends, and at once for a change since the application's first read."""
        first = self.binding.first_readable
        self.start_callbacks([subscription], loop, self.current if first is None else first)

    def add_immediate_callback(
        self, subscription: Subscription[S], loop: asyncio.AbstractEventLoop | None, seen: S
    ) -> Callback[S]:
        """Return a callback that the caller must start with a first load, which replaces an earlier run's outcome."""
        callback = self._add_callback(subscription, loop, seen)
        self._pop_predecessor(callback)
        return callback

    @contextmanager
    def _adding_callbacks(self) -> Iterator[None]:
        """Hold back the status until the block ends, or it could acknowledge a push whose call is yet to come."""
        try:
            self.binding.awaits_callbacks = True
            yield
        finally:
            self.release_status()

    def _add_callback(
        self, subscription: Subscription[S], loop: asyncio.AbstractEventLoop | None, seen: S
    ) -> Callback[S]:
        """Return a callback that the binding and the worker know of. The caller must start it."""
        binding = self.binding
        binding.watched_keys.update(subscription.keys)
        cursor = Cursor(binding.notifier, self._read_unless_closed, subscription.keys, seen)
        callback = Callback(subscription, cursor, binding, binding.notifier, self.wake, loop)
        if self.worker:
            self.worker.classes.triggered_calls.add(callback)
        binding.callbacks.append(callback)
        self._callbacks.append(callback)
        return callback

    def _pop_predecessor(self, callback: Callback[S]) -> Callback[S] | None:
        predecessor = next(filter(callback.is_same, self._predecessors), None)
        if predecessor:
            self._predecessors.remove(predecessor)
        return predecessor

    def list_unsettled(self) -> list[Callback[S]]:
        """Return the callbacks, also of earlier runs, that have a call for a later run to take over."""
        return [callback for callback in (*self._predecessors, *self._callbacks) if callback.is_unsettled]

    def forget_calls(self) -> None:
        """Leave no call for a later run to wait for or take over. This run must be closed."""
        self._predecessors, self._callbacks, self.binding.turns = [], [], {}

    def record_serving(self) -> None:
        """Record that a server has begun a request or task, which shows that the application's own startup is over."""
        if not self.binding.is_serving:
            self.binding.is_serving = True
            self.binding.notifier.notify()

    # Changes that do not come from the fleet

    def apply_test_overrides(self) -> None:
        """Rebuild the settings in this thread. `testing.override` calls this when its overrides change."""
        update_binding(self.binding, self.client)

    def reload(self) -> None:
        """Re-read the local values in this thread. If they are invalid, keep the previous ones and report a problem."""
        self._reload_binding()
        # The worker may have held its status back for the reload, or have a problem to report or to clear.
        self.wake()

    def _reload_binding(self) -> None:
        binding = self.binding
        problem = None
        with binding.lock:
            old = binding.resolution
            if binding.is_closed or old is None:
                return
            try:
                if self.worker:
                    # Leave a new push to the worker's thread, or it would not wait for the callbacks that it triggers.
                    with self.worker.classes.triggered_calls.track_reload(binding, old):
                        binding.reload(binding.values)
                else:
                    binding.reload(read_values(binding, None, old))
            except Exception as error:  # The application's validators can raise any type of exception.
                problem = (
                    f"keeping the previous values, because the new ones are invalid: {_format_on_one_line(error)}. "
                    "Correct them, and reload or restart the worker"
                )
                _log.warning("local settings of %s: %s", binding.model.__name__, problem)
            binding.set_problem("local settings", problem)


def _format_on_one_line(error: Exception) -> str:
    reasons = []
    if isinstance(error, ValidationError):
        for entry in error.errors(include_url=False):
            location = [str(name) for name in entry["loc"]]
            reasons.append(": ".join([*location, entry["msg"]]))
    return "; ".join(reasons or str(error).splitlines())
