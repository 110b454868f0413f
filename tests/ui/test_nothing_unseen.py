"""The page shows its errors, the fleet that it pushes to, and everything that a button would change."""

from typing import Any
from urllib.parse import urlsplit

import pytest
from playwright.sync_api import Page, expect

from tars_settings import Fleet
from tars_settings.testing import InMemoryFleet
from tars_settings.ui import create_app
from tests.support.fleets import BrokerFleet
from tests.support.web import serve_app
from tests.ui.actions import SCREENS, assert_accessible, control, push_button, set_screen
from tests.ui.conftest import OpenPage
from tests.ui.robot import SttSettings

IS_ON_TOP = """(element) => {
  const { x, y, width, height } = element.getBoundingClientRect();
  return element.contains(document.elementFromPoint(x + width / 2, y + height / 2));
}"""
REFRESH = "dispatchEvent(new Event('refresh'))"


@pytest.mark.parametrize(("width", "scheme"), SCREENS)
def test_a_lost_server_and_an_expired_login_are_visible_on_a_scrolled_page(
    own_page: Page, width: int, scheme: str
) -> None:
    page = own_page
    set_screen(page, width, scheme, height=500)
    control(page, "microphone.gain").scroll_into_view_if_needed()
    assert page.evaluate("scrollY") > 100
    for fault, shown in [
        (lambda route: route.abort(), page.get_by_text("Cannot reach the server")),
        (lambda route: route.fulfill(status=401, json={"error": "expired"}), page.get_by_role("link", name="Log in")),
    ]:
        page.route("**/api/state*", fault)
        page.evaluate(REFRESH)
        assert shown.evaluate(IS_ON_TOP)
    assert_accessible(page)


@pytest.mark.parametrize(("width", "scheme"), SCREENS)
def test_the_review_names_the_fleet_beside_its_button(page: Page, fleet: BrokerFleet, width: int, scheme: str) -> None:
    set_screen(page, width, scheme)
    control(page, "silence").fill("9")
    expect(push_button(page)).to_be_enabled()
    push_button(page).scroll_into_view_if_needed()
    host = urlsplit(fleet.broker.url).netloc
    expect(page.get_by_role("navigation", name="Main")).to_contain_text(host)
    expect(page.get_by_role("form").get_by_text(f"Fleet: {host}")).to_be_in_viewport()
    assert_accessible(page)


def test_stop_shows_all_values_of_the_push_before_it_ends_them(page: Page, ben: Fleet) -> None:
    ben.push("stt-worker@hallway", {"vad_threshold": 0.7, "beam_size": 7}, for_s=600)
    page.get_by_role("button", name="Stop vad_threshold of stt-worker@hallway").click()
    confirmation = page.get_by_label("Rollback", exact=True)
    expect(confirmation).to_contain_text("beam_size")
    ben.refresh()
    assert len(ben.assignments("stt-worker@hallway")) == 2
    confirmation.get_by_role("button", name="Roll back").click()
    expect(page.locator(".trials")).to_be_empty()


def test_an_edit_does_not_move_to_another_fleet_at_the_same_address(open_page: OpenPage) -> None:
    with InMemoryFleet() as staging, InMemoryFleet() as production:
        apps = []
        for fleet, threshold in ((staging, 0.1), (production, 0.2)):
            fleet.join(SttSettings)
            fleet.push("stt-worker", {"vad_threshold": threshold})
            apps.append(create_app(fleet, lambda request: "ann"))

        async def app(scope: Any, receive: Any, send: Any) -> None:
            await apps[0](scope, receive, send)

        with serve_app(app) as address:
            page = open_page(address)
            control(page, "silence").fill("9")
            expect(push_button(page)).to_be_enabled()
            del apps[0]
            page.evaluate(REFRESH)
            expect(control(page, "vad_threshold")).to_have_value("0.2")
            assert push_button(page).count() == 0
