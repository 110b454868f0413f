"""Runs a function at SIGTERM, before the server's own handler.

An exit handler is not enough, because uvicorn runs none after SIGTERM. Nor does a mounted application receive lifespan
events.
"""

import asyncio
import os
import signal
import threading
from collections.abc import Callable
from types import FrameType


class SigtermHook:
    """Calls *close* at SIGTERM, and then does what the signal would have done. *close* may block, and may run twice."""

    def __init__(self, close: Callable[[], None]) -> None:
        self._close = close
        self._loop: asyncio.AbstractEventLoop | None = None
        """The event loop of the server whose handler has been wrapped."""

    def install(self) -> None:
        """Wrap the current handler. Call this from the server's event loop. Idempotent.

        Does nothing outside the main thread, outside asyncio, or if SIGTERM is ignored or handled outside Python.
        """
        try:
            loop = asyncio.get_running_loop()
        except RuntimeError:
            return
        if loop is self._loop or threading.current_thread() is not threading.main_thread():
            return
        previous = signal.getsignal(signal.SIGTERM)
        if previous == signal.SIG_DFL:
            previous = _terminate
        if not callable(previous):
            return
        self._loop = loop
        signal.signal(signal.SIGTERM, _Handler(self._close, previous, loop))
        if _is_uvicorn_exiting(previous):
            # The signal has arrived during this request, and uvicorn only waits for the response.
            self._close()


class _Handler:
    def __init__(
        self,
        close: Callable[[], None],
        previous: Callable[[int, FrameType | None], object],
        loop: asyncio.AbstractEventLoop,
    ) -> None:
        self._close = close
        self._previous = previous
        self._loop = loop
        self._process_id = os.getpid()

    def __call__(self, number: int, frame: FrameType | None) -> None:
        if os.getpid() != self._process_id:
            # A forked child inherits the handler, but nothing runs its copy of the loop.
            self._previous(number, frame)
        elif self._loop.is_running():
            # The signal may have interrupted code that holds a lock which `close` waits for, so let that code finish.
            self._loop.call_soon_threadsafe(self._close_and_continue, number, frame)
        else:
            self._close_and_continue(number, frame)

    def _close_and_continue(self, number: int, frame: FrameType | None) -> None:
        # Block the loop on purpose. It calls a handler from `add_signal_handler` by itself, as soon as it runs again.
        try:
            self._close()
        finally:
            self._previous(number, frame)


def _terminate(number: int, _frame: FrameType | None) -> None:
    signal.signal(number, signal.SIG_DFL)
    signal.raise_signal(number)


def _is_uvicorn_exiting(handler: object) -> bool:
    """Return whether a handler is a method of a uvicorn server that has been told to exit."""
    server = getattr(handler, "__self__", None)
    return getattr(server, "should_exit", False) is True
