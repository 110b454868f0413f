"""Timeouts that elapse as soon as an in-memory fleet is idle, and never because the machine is busy."""

import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from unittest.mock import patch

from tars_settings import Fleet
from tars_settings.testing.broker import InMemoryBroker

IDLE_CHECK_INTERVAL_S = 0.002
RESPONDER_THREAD = "tars-settings-answer"


class VirtualTime:
    """Moves `time.monotonic` forward, on which operators measure timeouts and bake times."""

    def __init__(self, broker: InMemoryBroker) -> None:
        self._broker = broker
        self._real_monotonic = time.monotonic
        self._skipped_s = 0.0

    @contextmanager
    def installed(self) -> Iterator[None]:
        """Replace `time.monotonic` in this process inside the block."""
        with patch.object(time, "monotonic", lambda: self._real_monotonic() + self._skipped_s):
            yield

    def skip(self, seconds: float) -> None:
        self._skipped_s += seconds

    def skip_timeouts_of(self, operator: Fleet) -> None:
        """Make an open operator's waits in this thread time out exactly when nothing more can arrive."""
        notifier, thread = operator.session.client.notifier, threading.current_thread()
        real_wait = notifier.wait

        def wait(condition: Callable[[], object], timeout_s: float | None = None) -> bool:
            if timeout_s is None or threading.current_thread() is not thread:
                return real_wait(condition, timeout_s)
            while not self._broker.wait_until_quiet(0, _no_worker_is_responding):
                if real_wait(condition, IDLE_CHECK_INTERVAL_S):
                    return True
            if real_wait(condition, 0):
                return True
            self.skip(max(0.0, timeout_s))
            return False

        notifier.wait = wait


def _no_worker_is_responding() -> bool:
    return all(thread.name != RESPONDER_THREAD for thread in threading.enumerate())
