"""Fixed wall clocks, for tests whose expected output depends on revisions or on the day."""

import time
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import date, datetime
from unittest.mock import patch


@contextmanager
def fixed_clock() -> Iterator[None]:
    """Stop `time.time` in this process. Timeouts still elapse, but values with a TTL do not expire.

    A revision counts the seconds since the previous push, but at least 1, so pushes on this clock are consecutive.
    """
    now_unix_s = time.time()
    with patch.object(time, "time", lambda: now_unix_s):
        yield


@contextmanager
def clock_on(day: date) -> Iterator[None]:
    """Stop `time.time` in this process at local noon on *day*.

    Subtracting 24 hours from the present can miss yesterday, because a day can have 23 or 25 hours.
    """
    noon_unix_s = datetime(day.year, day.month, day.day, hour=12).timestamp()
    with patch.object(time, "time", lambda: noon_unix_s):
        yield
