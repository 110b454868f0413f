"""The cost of the web UI's state grows with the number of rows, and no faster."""

import cProfile

import pytest

from tars_settings import Settings
from tars_settings.testing import InMemoryFleet
from tars_settings.ui.views.page_state import describe_page
from tests.growth.lines import clear_caches


class App(Settings, service="app"):
    flags: dict[str, bool] = {}


def count_calls(scope: str, flags: int) -> int:
    """Return the function calls for a page whose flags were pushed one by one, a tenth of them to a group too."""
    keys = [f"flags.f{number}" for number in range(flags)]
    with InMemoryFleet() as fleet:
        fleet.join(App, instance="hall", groups=["oslo"])
        fleet.push("app", dict.fromkeys(keys, True))
        fleet.push("app@oslo", dict.fromkeys(keys[::10], False))
        clear_caches()
        with cProfile.Profile() as profile:
            state = describe_page(fleet, scope)
    assert len(state.settings) == 1 + flags
    return sum(function.callcount for function in profile.getstats())


@pytest.mark.parametrize("scope", ["app", "app@oslo"])
def test_ten_times_the_flags_take_at_most_twelve_times_the_calls(scope: str) -> None:
    assert count_calls(scope, 300) <= 12 * count_calls(scope, 30)
