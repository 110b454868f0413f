"""No test sees the values of an earlier one in a handle, or in the object that it has joined."""

from queue import SimpleQueue

import pytest

from tars_settings import Settings, join
from tars_settings.errors import FrozenSettingsError
from tars_settings.testing import InMemoryFleet, override


class App(Settings, service="app"):
    rate: int = 1


def push_in_a_test(live):
    with InMemoryFleet() as fleet, live:
        fleet.push("app", {"rate": 2})
        assert live.current.rate == 2


def test_a_handle_that_a_test_has_started_is_unloaded_again():
    settings = App()
    live = join(settings)
    push_in_a_test(live)
    assert settings.rate == 1
    with pytest.raises(AttributeError, match="not loaded yet"):
        print(live.current.rate)


def test_a_handle_that_was_closed_before_the_test_gets_its_values_back():
    with join(App) as live:
        before = live.current
    push_in_a_test(live)
    assert live.current is before


def test_a_callback_undoes_an_earlier_tests_push_at_the_next_start():
    live, changes = join(App), SimpleQueue()
    live.on_change(changes.put)
    push_in_a_test(live)
    assert changes.get(timeout=30).new.rate == 2
    with InMemoryFleet(), live:
        change = changes.get(timeout=30)
    assert (change.old.rate, change.new.rate) == (2, 1)


def test_a_handle_that_closes_under_an_override_loses_it():
    with override(App, rate=2), join(App) as live:
        assert live.current.rate == 2
    assert live.current.rate == 1


def test_a_closed_handle_follows_an_override():
    with join(App) as live:
        snapshot = live.current
    with override(App, rate=2):
        assert (live.current.rate, snapshot.rate) == (2, 1)
        with pytest.raises(FrozenSettingsError):
            live.current.rate = 3
    assert live.current.rate == 1
