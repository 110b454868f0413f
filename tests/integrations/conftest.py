"""Fixtures for tests of the middleware in one process."""

import pytest

from tars_settings.live.work import subject
from tars_settings.testing.clock import FakeClock


@pytest.fixture
def wait(tars_fleet, monkeypatch):
    """Lets seconds pass for the middleware, and returns the problems that operators then see."""
    clock = FakeClock(stopped_at=0)
    monkeypatch.setattr(subject, "monotonic", clock.monotonic)

    def wait(seconds):
        for _ in range(seconds):
            clock.advance(1)
            tars_fleet.advance(0)
        return tars_fleet.workers("api")[0].status.problems

    return wait
