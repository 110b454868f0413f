"""A worker keeps the value that it falls back to, even if the operator compacts it away."""

import pytest
from pydantic import Field

from tars_settings import Settings, join


class App(Settings, service="app"):
    workers: int = Field(default=0, ge=0)
    label: int = 0
    limits: dict[str, int] = {}


def roll_back_to_a_rejected_value(fleet):
    fleet.push("app", {"workers": -2}, force=True)
    fleet.roll_back("app")


def fill_the_status_with_rejections(fleet):
    fleet.push("app", {f"limits.user{number}": "many" for number in range(40)}, force=True)


def compact(fleet):
    for label in range(1, 15):
        assert fleet.push("app", {"label": label}, force=True).applied


@pytest.mark.parametrize("hide_rejection", [roll_back_to_a_rejected_value, fill_the_status_with_rejections])
def test_unrelated_pushes_do_not_reset_a_setting_whose_rejection_is_not_reported(tars_fleet, hide_rejection):
    with join(App) as live:
        tars_fleet.push("app", {"workers": 5})
        tars_fleet.push("app", {"workers": -1}, force=True)
        hide_rejection(tars_fleet)
        compact(tars_fleet)
        assert live.current.workers == 5
        tars_fleet.settle()
    with join(App) as live:
        tars_fleet.settle()
        assert live.current.workers == 5
        tars_fleet.push("app", unset=["workers"])
        assert live.current.workers == 0


def test_a_value_that_was_unset_while_the_worker_was_offline_is_no_fallback(tars_fleet):
    with join(App):
        tars_fleet.push("app", {"workers": 5})
        tars_fleet.settle()
    tars_fleet.push("app", unset=["workers"])
    tars_fleet.push("app", {"workers": -1}, force=True)
    for label in range(1, 15):
        tars_fleet.push("app", {"label": label}, force=True)
    with join(App) as live:
        tars_fleet.settle()
        assert (live.current.workers, live.current.label) == (0, 14)
