"""A fixed wall clock, for tests whose expected output contains revisions."""

import time
from collections.abc import Iterator
from contextlib import contextmanager
from unittest.mock import patch


@contextmanager
def fixed_clock() -> Iterator[None]:
    """Stop `time.time` in this process. Timeouts still elapse, but values with a TTL do not expire.

    A revision counts the seconds since the previous push, but at least 1, so pushes on this clock are consecutive.
    """
    now_unix_s = time.time()
    with patch.object(time, "time", lambda: now_unix_s):
        yield
