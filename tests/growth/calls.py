"""Counting function calls, which do not depend on the host's load."""

import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from itertools import count

from tests.support.garbage import without_garbage_collection

CountCalls = Callable[[Callable[[], object]], int]


def _create_recorder(calls: Iterator[int]) -> Callable[[object, str, object], None]:
    def record(_frame: object, event: str, _argument: object) -> None:
        if event in ("call", "c_call"):
            next(calls)

    return record


def count_own_calls(action: Callable[[], object]) -> int:
    """Run *action*, and return how many calls it made on this thread."""
    calls = count()
    previous = sys.getprofile()
    with without_garbage_collection():
        sys.setprofile(_create_recorder(calls))
        try:
            action()
        finally:
            sys.setprofile(previous)
    return next(calls)


@contextmanager
def counting_worker_calls() -> Iterator[CountCalls]:
    """Yield a function that runs an action, and returns how many calls the workers made meanwhile.

    Only threads that start inside the block are counted, so join the workers there.
    """
    calls = count()  # Advancing it is atomic.

    def count_calls(action: Callable[[], object]) -> int:
        with without_garbage_collection():
            before = next(calls)
            action()
            return next(calls) - before

    previous = threading.getprofile()
    threading.setprofile(_create_recorder(calls))
    try:
        yield count_calls
    finally:
        threading.setprofile(previous)
