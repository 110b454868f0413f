"""Wait for a condition instead of sleeping."""

import time
from collections.abc import Callable

from tars_settings import Fleet


def wait_until(condition: Callable[[], object], timeout_s: float = 30.0) -> None:
    """Return as soon as *condition* returns something true. Raise AssertionError after *timeout_s* seconds."""
    end_s, pause_s = time.monotonic() + timeout_s, 0.001
    while not condition():
        assert time.monotonic() < end_s, f"still not true after {timeout_s:g} s: {condition}"
        time.sleep(pause_s)
        pause_s = min(1.1 * pause_s, 0.01)  # Polling must not take the CPU from what it waits for.


def wait_for_worker(fleet: Fleet, service: str) -> None:
    """Wait until a worker of this service is online, and operators can read its settings."""

    def is_online() -> bool:
        fleet.refresh()
        return any(worker.is_online and worker.status.schemas for worker in fleet.workers(service))

    wait_until(is_online)
