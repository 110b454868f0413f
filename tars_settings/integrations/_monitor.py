"""Starting a handle on behalf of a server, and reporting the server's failures through it."""

import atexit
import math
import os
from collections.abc import Sequence
from time import monotonic
from typing import Any

from tars_settings.integrations._failure_rate import FailureRate, allocate_counts
from tars_settings.live.binding import Binding
from tars_settings.live.ending import MAX_STARTUP_WAIT_S
from tars_settings.live.holders import Starter
from tars_settings.live.live import Live
from tars_settings.live.watch import find_running_loop
from tars_settings.protocol.merge import Assignment

CACHED_WAIT_S = 1.0
"""The wait for the broker if there are values already. uvicorn abandons a reload that takes five seconds."""


class Monitor:
    """Watches the requests or tasks of one application. The constructor raises TypeError or ValueError."""

    def __init__(
        self, live: Live[Any], subject: str, *, max_failure_rate: float | None, timeout_s: float = math.inf
    ) -> None:
        _validate(live, max_failure_rate, timeout_s)
        self._live = live
        self._subject = subject
        self._max_failure_rate = max_failure_rate
        self._timeout_s = timeout_s
        self.rate = FailureRate(max_failure_rate or math.inf, allocate_counts(), monotonic)
        self._binding: Binding[Any] | None = None
        self._pushed: Sequence[Assignment] = ()
        self._deadlines: dict[object, float] = {}
        """When each of this process's unanswered requests counts as failed."""
        self._overdue: set[object] = set()
        """The open requests that have missed their deadline since this process last answered one."""
        if hasattr(os, "register_at_fork"):  # A child never answers its parent's requests.
            os.register_at_fork(after_in_child=self._deadlines.clear)
            os.register_at_fork(after_in_child=self._overdue.clear)

    @property
    def is_started(self) -> bool:
        """Whether `start` was called, and the handle has not been closed since."""
        return self._binding is not None and not self._binding.is_closed

    def start(self, starter: Starter = Starter.CALL) -> None:
        """Start the handle unless it is running, and report through it. Blocks briefly. Raises as `Live.start` does."""
        live = self._live
        was_running = live._is_running
        live._start(starter, find_running_loop())
        if live._is_running and not was_running:  # `check` imports the application, and lets a start fail silently.
            has_values = live._instance is not None or live.status.trust
            live.wait_until_ready(CACHED_WAIT_S if has_values else MAX_STARTUP_WAIT_S)
        atexit.unregister(live.close)
        atexit.register(live.close)  # For a server that does not say when it stops.
        self.follow()

    def follow(self) -> None:
        """Report through the handle's current run, if there is one. The application may have started it again."""
        live = self._live
        if self.is_started or not live._is_running:
            return
        self._binding = live.binding
        self._pushed = self._read_pushed()
        if self._max_failure_rate is not None:
            live._add_health_check(self._poll)

    def begin(self, request: object) -> None:
        """Wait for the status of a request."""
        self._deadlines[request] = monotonic() + self._timeout_s

    def end(self, request: object) -> None:
        """Stop waiting for a request. Idempotent."""
        self._deadlines.pop(request, None)
        self._overdue.discard(request)

    def record_status(self, request: object, status: int) -> None:
        """Count a response. A 503 is deliberate, as from a readiness probe, so it counts neither way."""
        self._deadlines.pop(request, None)
        self._overdue.clear()
        if status != 503:
            self.rate.record(has_failed=status >= 500)

    def _poll(self) -> str:
        """Return the problem, or an empty string. Its text is constant, because a path or message can hold a secret."""
        if (pushed := self._read_pushed()) != self._pushed:
            self._pushed = pushed
            self.rate.record_push()
        self._count_overdue()
        if self._max_failure_rate is None or not self.rate.poll():
            return ""
        share = f"{100 * self._max_failure_rate:g}%"
        return f"{self._subject}: {share} or more have recently failed or hung: see the application's log"

    def _read_pushed(self) -> Sequence[Assignment]:
        return self._binding.snapshot.assignments if self._binding and self._binding.snapshot else ()

    def _count_overdue(self) -> None:
        now_s = monotonic()
        for request, deadline_s in self._deadlines.copy().items():
            if now_s > deadline_s and self._deadlines.pop(request, None) is not None:
                self._overdue.add(request)
                self.rate.record(has_failed=True)
        if self._overdue:
            self.rate.record_stall()  # A blocked process accepts no more requests that could fail.


def _validate(live: object, max_failure_rate: object, timeout_s: object) -> None:
    if not isinstance(live, Live):
        raise TypeError(f"live must be the handle that join() returns, not a {type(live).__name__}")
    if not _is_positive(timeout_s, maximum=math.inf):
        raise ValueError(f"timeout_s must be a number of seconds above 0, not {timeout_s!r}")
    if max_failure_rate is not None and not _is_positive(max_failure_rate, maximum=1):
        raise ValueError(f"max_failure_rate must be above 0 and at most 1, or None, not {max_failure_rate!r}")


def _is_positive(number: object, *, maximum: float) -> bool:
    return isinstance(number, int | float) and not isinstance(number, bool) and 0 < number <= maximum
