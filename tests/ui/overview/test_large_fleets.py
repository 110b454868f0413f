"""The overview of large fleets in a browser. Set PICTURES to a directory to keep the screenshots."""

import os
from pathlib import Path

import pytest
from playwright.sync_api import Page, expect

from tars_settings.ui import create_app
from tests.support.web import serve_app
from tests.ui.actions import (
    assert_accessible,
    set_screen,
)
from tests.ui.fleets import grouped_thousands, incident, ungrouped_thousands

FLEETS = {"200": incident, "3000-grouped": grouped_thousands, "3000-ungrouped": ungrouped_thousands}
WIDE_LIGHT, NARROW_DARK = (1280, "light"), (390, "dark")
ALL_SCREENS = [WIDE_LIGHT, NARROW_DARK, (1280, "dark"), (390, "light")]


@pytest.mark.parametrize(
    ("name", "screens"),
    [
        ("200", [WIDE_LIGHT, NARROW_DARK]),
        ("3000-ungrouped", [NARROW_DARK]),
        *(pytest.param(name, ALL_SCREENS, marks=pytest.mark.release) for name in FLEETS),
    ],
)
def test_the_overview_of_a_large_fleet_is_small_and_accessible(
    name: str, screens: list[tuple[int, str]], tab: Page
) -> None:
    pictures = os.environ.get("PICTURES")
    with FLEETS[name]() as crowd, serve_app(create_app(crowd.fleet, lambda _: "ann")) as url:
        tab.goto(url)
        expect(tab.get_by_role("table")).to_be_visible()
        for width, scheme in ALL_SCREENS if pictures else screens:
            set_screen(tab, width, scheme)
            if pictures:
                tab.screenshot(path=Path(pictures) / f"overview-{name}-{width}-{scheme}.png")
            assert tab.locator("*").count() < 1_000
            assert_accessible(tab)
