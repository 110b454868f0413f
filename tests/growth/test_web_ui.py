"""The cost of the web UI's state grows with the number of rows, and no faster."""

import cProfile

import pytest

from tars_settings import Settings
from tars_settings.fleet.history.past_pushes import group_pushes
from tars_settings.fleet.history.rollback import RollbackPlanner
from tars_settings.fleet.history.undoable import select_undoable
from tars_settings.protocol.merge import Assignment
from tars_settings.testing import InMemoryFleet
from tars_settings.ui.views.page_state import describe_page
from tests.growth.lines import clear_caches, count_lines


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


@pytest.mark.parametrize("keys", [20, 3000])
@pytest.mark.parametrize("first", [1, 2951], ids=["the oldest page", "the newest page"])
def test_the_buttons_of_a_page_of_3000_revisions_cost_less_than_two_plans(keys: int, first: int) -> None:
    pushed = [Assignment("app", f"flags.f{it % keys}", it, it, "ann", "ann", at=it) for it in range(1, 3001)]
    planner = RollbackPlanner("app", group_pushes(pushed, {}), pushed, {}, lambda _: True, 0, [])
    page = set(range(first, first + 50))
    assert select_undoable(planner, page) == {epoch for epoch in page if epoch > 3000 - keys}
    assert count_lines(lambda: select_undoable(planner, page)) < 2 * count_lines(lambda: planner.plan(3000))


def test_a_page_of_the_history_makes_no_plan_from_the_whole_history(tars_fleet, monkeypatch) -> None:
    tars_fleet.join(App)
    for number in range(5):
        tars_fleet.push("app", {f"flags.f{number}": True})
    tars_fleet.roll_back("app")
    monkeypatch.delattr("tars_settings.FleetSnapshot.plan_rollback")
    assert sum(entry.is_in_force for entry in describe_page(tars_fleet, "_all").history) == 5
