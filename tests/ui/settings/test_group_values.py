"""What a page says about the values of a group is what the group's worker holds."""

import pytest
from playwright.sync_api import expect

from tars_settings import Settings
from tars_settings.ui import create_app
from tests.support.command_line import Person
from tests.support.web import serve_app
from tests.ui.actions import control, row


class App(Settings, service="app"):
    limit: int = 50
    flags: dict[str, int] = {}


@pytest.fixture
def live(tars_fleet):
    return tars_fleet.join(App, instance="hall", groups=["oslo"])


@pytest.fixture
def address(tars_fleet):
    with serve_app(create_app(tars_fleet, lambda _: "ann")) as url:
        yield url


def test_a_dict_of_a_group_is_only_some_of_the_entries(tars_fleet, live, address, tab, tmp_path):
    tars_fleet.push("app@oslo", {"flags": {"z": 1}})
    tars_fleet.push("app", {"flags.b": 8})
    assert live.current.flags == {"b": 8, "z": 1}
    tab.goto(f"{address}/#app")
    expect(row(tab, "flags")).to_contain_text('oslo keeps entries {"z": 1}')
    assert 'oslo keeps entries {"z": 1}' in Person("ann", tmp_path).type("list", "app")


def test_a_rejected_override_is_not_taken_for_the_value_beside_it(tars_fleet, live, address, tab):
    tars_fleet.push("app@oslo", {"limit": "many"}, force=True)
    tars_fleet.push("app", {"limit": 60})
    assert live.current.limit == 60
    tab.goto(f"{address}/#app")
    expect(row(tab, "limit")).to_contain_text("hall rejects an override and keeps 60")
    tab.goto(f"{address}/#app@oslo")
    expect(row(tab, "limit")).to_contain_text("rejects it and keeps 60")


def test_a_temporary_entry_stays_visible_after_a_push_of_another(tars_fleet, live, address, tab):
    tars_fleet.push("app@oslo", {"flags.b": 3}, for_s=600)
    tars_fleet.push("app@oslo", {"flags.a": 4})
    tab.goto(f"{address}/#app@oslo")
    expect(tab.locator(".trials")).to_contain_text("temporarily set flags.b = 3 in app@oslo. Expires")
    tars_fleet.advance(601)
    assert live.current.flags == {"a": 4}
    expect(tab.locator(".trials")).to_be_empty()


def test_a_push_to_the_service_is_not_said_to_cancel_a_temporary_override(tars_fleet, live, address, tab):
    tars_fleet.push("app@oslo", {"limit": 3}, for_s=600)
    tab.goto(f"{address}/#app")
    control(tab, "limit").fill("7")
    expect(tab.get_by_role("form")).to_contain_text("keeps 3")
    expect(tab.get_by_role("form")).not_to_contain_text("cancel")
    tars_fleet.push("app", {"limit": 7})
    assert live.current.limit == 3
