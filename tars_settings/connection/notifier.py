"""A condition variable that both threads and asyncio tasks can wait on."""

import math
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    import asyncio

RETRY_S = 5.0
MAX_WAIT_S = threading.TIMEOUT_MAX
"""The longest single wait. A longer timeout raises OverflowError."""


class Notifier:
    """A lock that guards shared state, with blocking and async waits for a condition on that state.

    Conditions run with the lock held, so they must be fast and must not call user code.
    """

    def __init__(self) -> None:
        self.reset()

    def reset(self) -> None:
        """Discard the lock and all waiters, which do not exist in a forked child."""
        self.lock = threading.RLock()
        self._changed = threading.Condition(self.lock)
        self._futures: set[asyncio.Future[None]] = set()
        self.retry: Callable[[], object] | None = None
        """Called every few seconds by waiting threads if the notifying thread could not be started."""

    def notify(self) -> None:
        """Wake all waiting threads and tasks to re-evaluate their conditions."""
        with self.lock:
            self._changed.notify_all()
            futures, self._futures = self._futures, set()
        for future in futures:
            # Raised if the waiter's event loop has been closed, in which case there is no task left to wake.
            with suppress(RuntimeError):
                future.get_loop().call_soon_threadsafe(_finish, future)

    def wait[T](self, condition: Callable[[], T], timeout_s: float | None = None) -> T:
        """Block until *condition* returns a truthy value or the timeout elapses. Return its last result."""
        end_s = math.inf if timeout_s is None else time.monotonic() + timeout_s
        with self.lock:
            while not (result := condition()) and (left_s := end_s - time.monotonic()) > 0:
                if self.retry:
                    self.retry()
                self._changed.wait(min(left_s, MAX_WAIT_S, RETRY_S if self.retry else math.inf))
            return result

    async def wait_async[T](self, condition: Callable[[], T], timeout_s: float | None = None) -> T:
        """Like `wait`, without blocking the event loop."""
        # Imported here, because asyncio is slow to import, and the CLI does not need it.
        import asyncio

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


def _finish(future: asyncio.Future[None]) -> None:
    if not future.done():
        future.set_result(None)
