"""The overview of large fleets in a browser. Set PICTURES to a directory to keep the screenshots."""

import os
from collections.abc import Iterator
from pathlib import Path

import pytest
from playwright.sync_api import Browser, expect

from tars_settings.ui import create_app
from tests.support.web import open_browser, serve_app
from tests.ui.fleets import grouped_thousands, incident, ungrouped_thousands

FLEETS = {"200": incident, "3000-grouped": grouped_thousands, "3000-ungrouped": ungrouped_thousands}
SCREENS = [(1280, "light"), (390, "dark")]
MORE_SCREENS = [(1280, "dark"), (390, "light")]


@pytest.fixture(scope="module")
def browser() -> Iterator[Browser]:
    """A browser that does not depend on the broker and workers of the other UI tests."""
    with open_browser() as browser:
        yield browser


@pytest.mark.parametrize("name", FLEETS)
def test_the_overview_of_a_large_fleet_is_small_and_accessible(name: str, browser: Browser) -> None:
    axe = pytest.importorskip("axe_playwright_python.sync_playwright").Axe()
    pictures = os.environ.get("PICTURES")
    with (
        FLEETS[name]() as crowd,
        serve_app(create_app(crowd.fleet, lambda _: "ann")) as url,
        browser.new_page() as page,
    ):
        page.goto(url)
        expect(page.get_by_role("table")).to_be_visible()
        for width, scheme in SCREENS + (MORE_SCREENS if pictures else []):
            page.set_viewport_size({"width": width, "height": 800})
            page.emulate_media(color_scheme=scheme)
            if pictures:
                page.screenshot(path=Path(pictures) / f"overview-{name}-{width}-{scheme}.png")
            assert page.locator("*").count() < 1_000
            assert page.evaluate("document.scrollingElement.scrollWidth") == width
            assert axe.run(page).response["violations"] == []
