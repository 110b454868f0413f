"""Finds the parts of the page, and does what people do on it."""

import pytest
from playwright.sync_api import Locator, Page, Route, expect

from tests.support.waiting import wait_until

SCREENS = [
    (1280, "light"),
    (390, "dark"),
    pytest.param(1280, "dark", marks=pytest.mark.release),
    pytest.param(390, "light", marks=pytest.mark.release),
]
"""Parameters for `set_screen`. The first two cover each layout and each color scheme."""
FIND_VIOLATIONS = "async () => (await axe.run(document, { resultTypes: ['violations'] })).violations"

expect.set_options(timeout=60_000)  # On a busy machine, a page needs some seconds.


def control(page: Page, key: str) -> Locator:
    return page.get_by_label(key, exact=True)


def push_button(page: Page) -> Locator:
    return page.get_by_role("button", name="Push to ")


def push(page: Page) -> None:
    push_button(page).click()


def expire_in(page: Page, duration: str) -> None:
    page.get_by_role("radio", name="For a while").check()
    page.get_by_label("Expiry").select_option(f"Expires in {duration}")


def undo(page: Page, name: str) -> None:
    """Press a button that undoes a push, and confirm what the page shows. "Roll back" is that of the last push."""
    (page.get_by_label("Last push") if name == "Roll back" else page).get_by_role("button", name=name).first.click()
    page.get_by_label("Rollback", exact=True).get_by_role("button", name="Roll back").click()


def open_history(page: Page) -> None:
    """Go from a scope's page to its history. `page.go_back()` returns."""
    page.get_by_role("link", name="History of").click()


def row(page: Page, key: str) -> Locator:
    """Return the row of a setting or entry. The row of a dict contains those of its entries."""
    return page.get_by_role("listitem").filter(has=control(page, key)).last


def set_screen(page: Page, width: int, scheme: str = "light", height: int = 800) -> None:
    page.set_viewport_size({"width": width, "height": height})
    page.emulate_media(color_scheme=scheme)


def assert_accessible(page: Page) -> None:
    """Assert that axe finds no violation, and that the page is as wide as the screen."""
    if not page.evaluate("'axe' in window"):
        page.evaluate(pytest.importorskip("axe_playwright_python.sync_playwright").Axe().axe_script)
    assert page.evaluate(FIND_VIOLATIONS) == []
    assert page.evaluate("document.scrollingElement.scrollWidth") == page.viewport_size["width"]


def wait_for_requests(page: Page, held: list[Route], number: int = 1) -> None:
    """Wait until a handler of `page.route` has added *number* requests to *held*."""
    # Playwright runs the handlers only during its calls.
    wait_until(lambda: page.wait_for_timeout(20) or len(held) >= number)
