"""The clock that a test controls."""

import time

from tars_settings.testing.clock import FakeClock


def test_a_stopped_clock_moves_only_when_it_is_advanced():
    clock = FakeClock(stopped_at=0)
    start_s = clock.monotonic()
    clock.advance(2)
    clock.advance(0.5)
    assert (clock.time(), clock.monotonic() - start_s) == (2.5, 2.5)


def test_a_running_clock_is_ahead_of_each_system_clock_by_what_was_advanced():
    clock = FakeClock()
    clock.advance(100)
    assert time.time() + 100 <= clock.time() <= time.time() + 100
    assert time.monotonic() + 100 <= clock.monotonic() <= time.monotonic() + 100
