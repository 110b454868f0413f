"""Measuring how work grows with the size of its input. Unlike time, function calls do not depend on the host's load."""

import sys
import threading
from collections.abc import Callable
from itertools import count

MAX_GROWTH = 12
"""How many times the calls an input of ten times the size may take."""


def count_calls(action: Callable[[], object]) -> int:
    """Run *action*, and return how many functions it called, also on the threads that it started.

    Built-in functions count, and so does each step of a generator. A loop that calls nothing does not.
    """
    calls = count()  # Advancing it is atomic.

    def record(frame: object, event: str, argument: object) -> None:
        if event in ("call", "c_call"):
            next(calls)

    previous, previous_for_threads = sys.getprofile(), threading.getprofile()
    threading.setprofile(record)
    sys.setprofile(record)
    try:
        action()
    finally:
        sys.setprofile(previous)
        threading.setprofile(previous_for_threads)
    return next(calls)


def assert_linear(prepare: Callable[[int], Callable[[], object]], size: int) -> None:
    """Assert that ten times the size takes at most `MAX_GROWTH` times the calls.

    `prepare(size)` builds an input and returns the action to measure.
    """
    prepare(size)()  # The first run also imports modules and fills caches, which would hide the growth.
    small = count_calls(prepare(size))
    large = count_calls(prepare(10 * size))
    assert large <= MAX_GROWTH * small, f"{small} calls for size {size}, but {large} for size {10 * size}"
