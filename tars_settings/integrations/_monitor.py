"""Starting a handle on behalf of a server, and counting the server's work through it."""

import atexit
import math
from typing import Any

from tars_settings.live.binding import Binding
from tars_settings.live.holders import Starter
from tars_settings.live.live import Live
from tars_settings.live.watch import find_running_loop
from tars_settings.live.work.subject import Subject, Unit, UnitOutcome
from tars_settings.live.work.tracker import validate_limits
from tars_settings.protocol.query import PROBES

REQUESTS = "requests"
PROBE_NAMES = {
    *("health", "healthy", "healthz", "_health", "healthcheck", "health-check", "heartbeat"),
    *("live", "livez", "liveness", "ready", "readyz", "readiness", "ping", "up", "metrics"),
}
"""Requests whose path ends in one of these are counted apart, so that their successes hide no failures."""


class Monitor:
    """Counts the requests or tasks of one application. The constructor raises TypeError or ValueError."""

    def __init__(
        self, live: Live[Any], *subjects: str, max_failure_rate: float | None, timeout_s: float = math.inf
    ) -> None:
        if not isinstance(live, Live):
            raise TypeError(f"live must be the handle that join() returns, not a {type(live).__name__}")
        validate_limits(timeout_s, max_failure_rate)
        self._live = live
        self._names = subjects
        self._max_failure_rate = max_failure_rate
        self._timeout_s = timeout_s
        self._subjects: dict[str, Subject | None] = {}
        """Empty until `start`, because processes that are no workers can create a monitor too."""
        self._binding: Binding[Any] | None = None

    @property
    def is_started(self) -> bool:
        """Whether `start` was called, and the handle has not been closed since."""
        return self._binding is not None and not self._binding.is_closed

    def start(self, starter: Starter = Starter.SERVER) -> None:
        """Start the handle unless it is running, and count through it. Blocks briefly. Raises as `Live.start` does."""
        live = self._live
        if self._max_failure_rate is not None:
            tracker = live._start_tracking()
            self._subjects = {name: tracker.use_subject(name, self._max_failure_rate) for name in self._names}
        live._start(starter, find_running_loop())
        atexit.unregister(live.close)
        atexit.register(live.close)  # For a server that does not say when it stops.
        self._binding = live.binding

    def begin(self, subject: str) -> Unit:
        """Wait for the outcome of a request or task."""
        unit = Unit(self._subjects.get(subject), self._timeout_s)
        unit.begin()
        return unit


def subject_of(path: str) -> str:
    """Return the subject under which the request for a path is counted."""
    return PROBES if path.rstrip("/").rpartition("/")[2] in PROBE_NAMES else REQUESTS


def record_status(request: Unit, status: int) -> None:
    """Count a response. A 503 is deliberate, as from a readiness probe, so it counts neither way."""
    if status == 503:
        request.end(UnitOutcome.UNDECIDED)
    elif status >= 500:
        request.end(UnitOutcome.FAILED)
    else:
        request.end(UnitOutcome.SUCCEEDED)
