"""Running a callback's coroutine on the application's event loop, while the callback's thread waits for it."""

import asyncio
import os
import threading
from collections.abc import Callable, Coroutine
from enum import Enum
from typing import Any

from tars_settings.connection.notifier import Notifier
from tars_settings.live.binding.binding import Binding
from tars_settings.settings.model import Settings

POLL_S = 0.02
"""How often a waiting thread checks the event loop, which gives no notice when it stops.

Closing the handle can block that loop, so only a poll shows that a call has just ended. Keep this well below
`worker.LAST_CALL_WAIT_S`, or the last status can list the call as unfinished.
"""
SHUTDOWN_GRACE_S = 1.0
"""How long to wait for the handle to close before a stopped event loop is reported as a problem.

During a normal shutdown, an application may stop its loop first.
"""


class Obstacle(Enum):
    """Why a coroutine has not run to its end. Each value is the cause, followed by a hint."""

    NO_LOOP = (
        "no event loop was running when it was added, or at the start. Call on_change from a coroutine, after the start"
    )
    FORKED = "its event loop belongs to the parent process. Call on_change after the fork"
    STOPPED = "its event loop is not running. Call on_change on a loop that runs as long as the worker"
    CANCELLED = "its task was cancelled. Check that the values work before any restart"


class AsyncCall:
    """A coroutine that one thread waits for, while an event loop in another thread runs it."""

    def __init__(self, coroutine: Coroutine[Any, Any, object], settings: Settings) -> None:
        self.settings = settings
        self._lock = threading.Lock()
        self._unstarted: Coroutine[Any, Any, object] | None = coroutine
        self._task: asyncio.Task[object] | None = None
        self._is_done = threading.Event()

    def start(self) -> None:
        """Create the task, unless the call was withdrawn. Must be called on the event loop."""
        with self._lock:
            coroutine, self._unstarted = self._unstarted, None
        if coroutine is not None:
            self._task = asyncio.create_task(coroutine)
            self._task.add_done_callback(lambda _: self._is_done.set())

    def wait(self, timeout_s: float) -> bool:
        """Block until the task is done, and return whether it is."""
        self._is_done.wait(timeout_s)
        return self.is_done

    @property
    def is_done(self) -> bool:
        """Whether the task has ended."""
        # Ask the task rather than `_is_done`, because a loop can stop before it runs the callback that sets that event.
        return self._task is not None and self._task.done()

    def outcome(self) -> Obstacle | None:
        """Return None if the coroutine has returned, and otherwise why it has not. Raises what it has raised."""
        if self._task is None or not self._task.done():
            return Obstacle.STOPPED
        if self._task.cancelled():
            return Obstacle.CANCELLED
        if isinstance(self._task.exception(), KeyboardInterrupt | SystemExit):
            # asyncio has already stopped the loop and raised this exception in the loop's thread. Do not raise it
            # again.
            return Obstacle.STOPPED
        self._task.result()
        return None

    def withdraw(self) -> None:
        """Close the coroutine if it has no task yet, so that Python does not warn that it was never awaited."""
        with self._lock:
            coroutine, self._unstarted = self._unstarted, None
        if coroutine is not None:
            coroutine.close()


class LoopRunner:
    """Runs the coroutines of one callback on *loop*, which is None if there was none at its registration."""

    def __init__(self, loop: asyncio.AbstractEventLoop | None, binding: Binding[Any], notifier: Notifier) -> None:
        self.loop = loop
        self._binding = binding
        self._notifier = notifier
        self._process_id = os.getpid()

    def run(self, call: AsyncCall, report: Callable[[Obstacle], None]) -> Obstacle | None:
        """Block until a call has returned, or return why it cannot. Raises what its coroutine raises.

        If the loop stops without closing, *report* is called and the wait goes on, because the loop may run again.
        """
        if self.loop is None:
            return Obstacle.NO_LOOP
        if os.getpid() != self._process_id:
            return Obstacle.FORKED
        try:
            self.loop.call_soon_threadsafe(call.start)
        except RuntimeError:  # The loop is closed.
            return Obstacle.STOPPED
        stopped_s = 0.0
        while not call.wait(POLL_S):
            if self.loop.is_running():
                stopped_s = 0.0
                continue
            if self.loop.is_closed() or self._binding.is_closed:
                break
            stopped_s += POLL_S
            if stopped_s >= SHUTDOWN_GRACE_S:
                report(Obstacle.STOPPED)
        return call.outcome()

    def is_shutdown(self, obstacle: Obstacle) -> bool:
        """Return whether an obstacle is part of a shutdown. Blocks briefly to see whether the settings are closed."""
        if obstacle in (Obstacle.NO_LOOP, Obstacle.FORKED):
            return False
        return self._notifier.wait(lambda: self._binding.is_closed, SHUTDOWN_GRACE_S)
