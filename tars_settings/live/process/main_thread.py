"""Noticing that the main thread has ended, while Python still waits for other threads and child processes.

Python has no public way to tell. `atexit` handlers run only after that wait, and the main thread counts as alive while
the exit hooks of `threading` wait for executors. So this module uses two private names of `threading`. Without them,
a worker notices the end at its next wake-up, unless an executor is still busy.
"""

import threading
from collections.abc import Callable


def has_main_thread_ended() -> bool:
    """Return whether the main thread has stopped running the program."""
    return getattr(threading, "_SHUTTING_DOWN", False) or not threading.main_thread().is_alive()


def call_when_main_thread_ends(function: Callable[[], None]) -> None:
    """Have the main thread call *function* once or more at its end, before it waits for anything.

    Call this repeatedly. The latest hook runs first, and importing an executor adds one that blocks while it is busy.
    """
    hooks = getattr(threading, "_threading_atexits", None)
    if isinstance(hooks, list) and hooks[-1:] != [function]:
        hooks.append(function)
