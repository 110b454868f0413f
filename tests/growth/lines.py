"""Measuring how work grows with the size of its input, in executed lines and calls.

Unlike time, the count does not depend on the host's load. Calls alone would miss a loop that only compares or looks up.
"""

import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from itertools import count
from typing import Any

from tests.support.garbage import without_garbage_collection

MAX_GROWTH = 12
"""How many times the lines an input of ten times the size may take."""

MIN_GROWTH = 5
"""With less, the count has missed the work, for example on a thread that was already running."""


@contextmanager
def counting_lines() -> Iterator[Iterator[int]]:
    """Count the lines that the block executes, also on the threads that it starts. `next` gives the count so far."""
    lines = count()  # Advancing it is atomic.

    def record(frame: object, event: str, argument: object) -> Any:
        next(lines)
        return record

    previous, previous_for_threads = sys.gettrace(), threading.gettrace()
    with without_garbage_collection():
        threading.settrace(record)
        sys.settrace(record)
        try:
            yield lines
        finally:
            sys.settrace(previous)
            threading.settrace(previous_for_threads)


def count_lines(action: Callable[[], object]) -> int:
    """Run *action*, and return how many lines it executed, also on the threads that it started."""
    with counting_lines() as lines:
        action()
    return next(lines)


def clear_caches() -> None:
    """Empty the package's `functools` caches.

    A hit executes no lines, so two counts are not comparable if an earlier test has cached the input of only one.
    """
    for name, module in sys.modules.copy().items():
        if not name.startswith("tars_settings."):
            continue
        for member in vars(module).values():
            if hasattr(member, "cache_clear"):
                member.cache_clear()


def assert_linear(prepare: Callable[[int], Callable[[], object]], size: int) -> None:
    """Assert that ten times as many further items add `MIN_GROWTH` to `MAX_GROWTH` times the lines.

    `prepare(size)` builds an input and returns the action to measure. The lines for a single item are subtracted,
    because the fixed cost of a command would hide the growth.
    """

    def count_for(items: int) -> int:
        clear_caches()
        return count_lines(prepare(items))

    prepare(1)()  # The first run also imports modules.
    fixed = count_for(1)
    small = count_for(1 + size) - fixed
    large = count_for(1 + 10 * size) - fixed
    counts = f"{size} items add {small} lines, and {10 * size} add {large}"
    assert 0 < MIN_GROWTH * small <= large, f"the work was not counted: {counts}"
    assert large <= MAX_GROWTH * small, f"the work is not linear: {counts}"
