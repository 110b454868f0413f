"""A clock that a test controls."""

import time


class FakeClock:
    """Tracks the system clock, or is frozen at the Unix timestamp *stopped_at*. `advance` moves it forward."""

    def __init__(self, stopped_at: int | None = None) -> None:
        self._stopped_at = stopped_at
        self._offset_s = 0.0

    def time(self) -> float:
        """Return the wall time as a Unix timestamp."""
        return (time.time() if self._stopped_at is None else self._stopped_at) + self._offset_s

    def monotonic(self) -> float:
        """Return a time in seconds that never decreases."""
        return time.monotonic() + self._offset_s if self._stopped_at is None else self.time()

    def advance(self, seconds: float) -> None:
        """Move the wall and the monotonic time forward."""
        self._offset_s += seconds
