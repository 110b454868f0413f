"""An operator's clock that moves only when the test says so, however slow the machine is."""

import time
from contextlib import ExitStack, contextmanager
from itertools import count
from unittest.mock import patch

MODULES = ("rollout.canaries", "rollout.runner", "observer.observer", "push.pending", "push.preflight", "queries")
"""The modules of `fleet` that time a rollout, or compare their time with that of a worker's exit."""


class OperatorClock:
    """Stands in for the `time` module."""

    thread_time = staticmethod(time.thread_time)

    def __init__(self):
        self.now_s = 0
        self._readings = count(1)

    def monotonic(self):
        # Each reading is a little later than the last, because the operator orders events by their times.
        return self.now_s + next(self._readings) * 1e-9

    @contextmanager
    def installed(self):
        with ExitStack() as stack:
            for module in MODULES:
                stack.enter_context(patch(f"tars_settings.fleet.{module}.time", self))
            yield
