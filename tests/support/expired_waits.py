"""Shows that a call is prompt without measuring real time: none of its waits lasts until the timeout."""

import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from unittest.mock import patch

from tars_settings.connection.notifier import Notifier


@contextmanager
def replace_own_waits(replacement: Callable[..., object]) -> Iterator[None]:
    """Replace `Notifier.wait` for this thread only. The library's own threads wait too, at times of their own."""
    thread, real_wait = threading.current_thread(), Notifier.wait

    def wait(notifier: Notifier, condition: Callable[[], object], timeout_s: float | None = None) -> object:
        chosen = replacement if threading.current_thread() is thread else real_wait
        return chosen(notifier, condition, timeout_s)

    with patch.object(Notifier, "wait", wait):
        yield


@contextmanager
def record_expired_waits() -> Iterator[list[float]]:
    """Yield the timeouts that elapse inside the block, while this thread waits for a worker or an operator."""
    expired_s: list[float] = []
    wait = Notifier.wait

    def wait_and_record(notifier: Notifier, condition: Callable[[], object], timeout_s: float | None) -> object:
        result = wait(notifier, condition, timeout_s)
        if not result and timeout_s and timeout_s > 0:
            expired_s.append(timeout_s)
        return result

    with replace_own_waits(wait_and_record):
        yield expired_s
