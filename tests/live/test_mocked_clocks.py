"""An application's tests may replace `time.monotonic`."""

import threading
import time
from unittest import mock

import pytest

from tars_settings import Settings, fetch
from tests.support.recorded_reads import is_hooked


class App(Settings, service="app"):
    rate: int = 1
    gain: int = 1


@pytest.mark.parametrize("fixture", ["tars_fleet", "fleet"])
def test_no_read_calls_a_mock_of_the_clock_that_was_there_at_the_start(fixture: str, request, monkeypatch) -> None:
    request.getfixturevalue(fixture)
    monkeypatch.setenv("TARS_SETTINGS_RECORD_READS", "yes")
    callers, monotonic = [], time.monotonic

    def mocked() -> float:
        callers.append(threading.current_thread())
        return monotonic()

    with mock.patch("time.monotonic", mocked):
        settings = fetch(App)
        assert is_hooked(App)
        callers.clear()
        assert all(settings.rate for _ in range(100_000))
    assert all(settings.gain for _ in range(100_000))
    assert threading.current_thread() not in callers


def test_an_in_memory_fleet_follows_a_clock_that_a_test_moves_forward(tars_fleet, monkeypatch) -> None:
    live, monotonic = tars_fleet.join(App), time.monotonic
    tars_fleet.push("app", {"rate": 2}, for_s=60)
    assert live.current.rate == 2
    monkeypatch.setattr(time, "monotonic", lambda: monotonic() + 100)
    tars_fleet.advance(0)
    assert live.current.rate == 1
