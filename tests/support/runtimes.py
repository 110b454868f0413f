"""Clocks and timings for workers and operators that a test cannot pass a runtime to."""

import time
from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Any

from tars_settings import Fleet, Live
from tars_settings.connection.mqtt import Connection
from tars_settings.protocol.events import Event

SetRuntime = Callable[..., None]
"""The fixture `set_runtime`. Call it with a broker URL and fields of `Runtime`."""


@dataclass
class SkewedClock:
    """A clock whose wall time is off by *skew_s*."""

    skew_s: float

    def time(self) -> float:
        return time.time() + self.skew_s

    def monotonic(self) -> float:
        return time.monotonic()


@dataclass
class SkippingClock:
    """The real clock, plus the time that a test has skipped."""

    skipped_s: float = 0.0

    def time(self) -> float:
        return time.time() + self.skipped_s

    def monotonic(self) -> float:
        return time.monotonic() + self.skipped_s


def call_when_idle(action: Callable[[Connection], object]) -> type[Connection]:
    """Return a transport that calls *action* whenever nothing arrives. Its client notices a skipped time at once."""

    class Watched(Connection):
        def poll(self, timeout_s: float) -> list[Event]:
            events = super().poll(min(timeout_s, 0.005))
            if not events:
                action(self)
            return events

    return Watched


def change_runtime(member: Fleet | Live[Any], **changes: Any) -> None:
    """Replace fields in the runtime of one running operator or worker."""
    owner = member.session if isinstance(member, Fleet) else member.latest_run.worker
    assert owner
    owner.client.runtime = replace(owner.client.runtime, **changes)
