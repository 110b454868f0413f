"""Clocks and timings for workers and operators that a test cannot pass a runtime to."""

import time
from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Any

from tars_settings import Fleet, Live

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


def change_runtime(member: Fleet | Live[Any], **changes: Any) -> None:
    """Replace fields in the runtime of one running operator or worker."""
    owner = member._session if isinstance(member, Fleet) else member._worker
    assert owner
    owner.client.runtime = replace(owner.client.runtime, **changes)
