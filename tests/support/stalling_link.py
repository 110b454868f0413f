"""A link to a real broker that falls silent or loses packets, with a clock that a test moves forward."""

import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace

from tars_settings.connection.mqtt import Connection
from tars_settings.connection.runtime import resolve_runtime, use_runtime
from tars_settings.protocol.events import Event
from tests.support.runtimes import SkippingClock
from tests.support.waiting import wait_until

PROBE = "/_all/" + 24 * "0"


class StallingLink:
    """The link of the workers that start inside `installed`."""

    def __init__(self) -> None:
        self.stalls_at: Callable[[Event], bool] = lambda event: False
        """Selects the first event to hold back. All later ones wait behind it until `resume`."""
        self.loses: Callable[[Event], bool] = lambda event: False
        self.held: list[Event] = []
        self.probes = 0
        self._is_stalled = False
        self._lock = threading.Lock()
        """Keeps an event that is being held back from stalling the link again just after `resume`."""
        self._clock = SkippingClock()

    def resume(self) -> None:
        with self._lock:
            self.stalls_at = lambda event: False
            self._is_stalled = False

    def skip_until(self, condition: Callable[[], object]) -> None:
        """Let time pass quickly until *condition* holds."""

        def has_waited() -> object:
            self._clock.skipped_s += 0.5
            return condition()

        wait_until(has_waited)

    @contextmanager
    def installed(self, url: str) -> Iterator[None]:
        link = self

        class Stalling(Connection):
            def poll(self, timeout_s: float) -> list[Event]:
                return link._pass(super().poll(min(timeout_s, 0.005)))

            def subscribe(self, topics: Sequence[str], *, skip_own: bool = False) -> None:
                link.probes += PROBE in topics[0]
                super().subscribe(topics, skip_own=skip_own)

        with use_runtime(url, replace(resolve_runtime(url), transport=Stalling, clock=self._clock)):
            yield

    def _pass(self, events: list[Event]) -> list[Event]:
        passed = []
        if not self._is_stalled:
            passed, self.held = self.held, []
        for event in events:
            if self.loses(event):
                continue
            with self._lock:
                if self.stalls_at(event):
                    self._is_stalled = True
            (self.held if self._is_stalled or self.held else passed).append(event)
        return passed
