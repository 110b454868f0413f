"""Shows that a call is prompt without measuring real time: none of its waits lasts until the timeout."""

import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from unittest.mock import patch

from tars_settings.connection.notifier import Notifier


@contextmanager
def record_expired_waits() -> Iterator[list[float]]:
    """Yield the timeouts that elapse inside the block, while this thread waits for a worker or an operator."""
    expired_s: list[float] = []
    thread, wait = threading.current_thread(), Notifier.wait

    def wait_and_record(notifier: Notifier, condition: Callable[[], object], timeout_s: float | None = None) -> object:
        result = wait(notifier, condition, timeout_s)
        if not result and timeout_s and timeout_s > 0 and threading.current_thread() is thread:
            expired_s.append(timeout_s)
        return result

    with patch.object(Notifier, "wait", wait_and_record):
        yield expired_s
