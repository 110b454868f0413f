"""Waiting for a condition, from threads and from asyncio tasks alike."""

import math
import os
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from typing import TYPE_CHECKING, TypeVar

if TYPE_CHECKING:
    import asyncio

RETRY_S = 5.0
MAX_WAIT_S = 0.5 if os.name == "nt" else threading.TIMEOUT_MAX
"""On Windows before Python 3.14, Ctrl-C has no effect while a thread waits."""

T = TypeVar("T")


class Notifier:
    """A lock that guards some state, and a way to wait until that state satisfies a condition.

    Conditions are called with the lock held, so they must be fast and must not call the user's code.
    """

    def __init__(self) -> None:
        self.reset()

    def reset(self) -> None:
        """Forget all threads and tasks that wait: a forked child does not have them."""
        self.lock = threading.RLock()
        self._changed = threading.Condition(self.lock)
        self._futures: set[asyncio.Future[None]] = set()
        self.retry: Callable[[], object] | None = None
        """Called every few seconds while a thread waits, if the thread that would notify it could not be started."""

    def notify(self) -> None:
        """Let all threads and tasks that wait look at the state again."""
        with self.lock:
            self._changed.notify_all()
            futures, self._futures = self._futures, set()
        for future in futures:
            with suppress(RuntimeError):  # The event loop was closed.
                future.get_loop().call_soon_threadsafe(_finish, future)

    def wait(self, condition: Callable[[], T], timeout_s: float | None = None) -> T:
        """Block until *condition* returns a true value or the time is over, and return its last result."""
        end_s = math.inf if timeout_s is None else time.monotonic() + timeout_s
        with self.lock:
            while not (result := condition()) and (left_s := end_s - time.monotonic()) > 0:
                if self.retry:
                    self.retry()
                self._changed.wait(min(left_s, MAX_WAIT_S, RETRY_S if self.retry else math.inf))
            return result

    async def wait_async(self, condition: Callable[[], T], timeout_s: float | None = None) -> T:
        """Do the same as `wait` without blocking the event loop."""
        import asyncio  # takes 20 ms, and the command line does not need it

        with suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                while True:
                    with self.lock:
                        if result := condition():
                            return result
                        future = asyncio.get_running_loop().create_future()
                        self._futures.add(future)
                    try:
                        await future
                    finally:
                        with self.lock:
                            self._futures.discard(future)
        with self.lock:
            return condition()


def _finish(future: "asyncio.Future[None]") -> None:
    if not future.done():
        future.set_result(None)
