"""The review says if no schema can check a push."""

from playwright.sync_api import Page, expect

from tars_settings import Settings
from tars_settings.testing import InMemoryFleet
from tars_settings.ui import create_app
from tests.support.web import serve_app
from tests.ui.actions import control, push

WARNING = "Names and values for app are not checked"


class App(Settings, service="app"):
    rate: int = 1


def test_the_review_warns_until_a_worker_has_published_its_schema(tars_fleet: InMemoryFleet, tab: Page) -> None:
    tars_fleet.push("app", {"rate": 2})
    with serve_app(create_app(tars_fleet, lambda _: "ann")) as address:
        tab.goto(f"{address}/#app")
        control(tab, "rate").fill("3")
        expect(tab.get_by_text(WARNING)).to_be_visible()
        push(tab)
        expect(tab.get_by_label("Last push")).to_contain_text("no worker is online", ignore_case=True)

        tars_fleet.join(App)
        tab.reload()
        control(tab, "rate").fill("4")
        expect(tab.get_by_text("1 of 1 worker").first).to_be_visible()
        expect(tab.get_by_text(WARNING)).to_have_count(0)
