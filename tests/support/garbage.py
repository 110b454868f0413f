"""Keeping the garbage collector out of a measurement."""

import gc
from collections.abc import Iterator
from contextlib import contextmanager


@contextmanager
def without_garbage_collection() -> Iterator[None]:
    """Prevent automatic collections during the block.

    A collection runs Python code on whichever thread allocates: the finalizers of earlier tests' objects, and a
    callback that Hypothesis installs. A count of lines or calls would include that code.
    """
    was_enabled = gc.isenabled()
    gc.disable()
    try:
        yield
    finally:
        if was_enabled:
            gc.enable()
