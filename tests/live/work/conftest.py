"""Fixtures for the tests of counted work."""

import pytest

from tars_settings.live.work import subject
from tars_settings.testing.clock import FakeClock
from tests.live.work.canaries import Canary


@pytest.fixture
def canary(tars_fleet, monkeypatch):
    clock = FakeClock(stopped_at=0)
    clock.advance(1000)
    monkeypatch.setattr(subject, "monotonic", clock.monotonic)
    monkeypatch.setattr("tars_settings.live.loading.monotonic", clock.monotonic)
    return Canary(tars_fleet, clock)
