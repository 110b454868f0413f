"""A keyboard user can always see the focus, and does not lose their place."""

import pytest
from playwright.sync_api import Page, expect

from tars_settings import Fleet
from tests.ui.actions import control, open_history, push, push_button, set_screen

FIND_COVERED = """() => {
  const focused = document.activeElement;
  if (focused === document.body) return null;
  const { left, top, width, height } = focused.getClientRects()[0];
  const shown = document.elementFromPoint(left + width / 2, top + height / 2);
  return focused.contains(shown) ? "" : focused.outerHTML.slice(0, 120);
}"""
"""Return the focused element if something covers its centre, or null once the focus has left the page."""


def assert_every_stop_is_visible(page: Page) -> None:
    page.get_by_role("link", name="Overview").focus()
    for key in ("Tab", "Shift+Tab"):
        stops = []
        while not stops or stops[-1] is not None:
            page.keyboard.press(key)
            stops.append(page.evaluate(FIND_COVERED))
        assert len(stops) > 15
        assert [stop for stop in stops if stop] == []


@pytest.mark.parametrize(
    ("width", "height"), [(390, 844), pytest.param(800, 900, marks=pytest.mark.release), (1280, 600)]
)
def test_the_review_covers_no_tab_stop(page: Page, width: int, height: int) -> None:
    set_screen(page, width, height=height)
    control(page, "vad_threshold").fill("0.7")
    expect(push_button(page)).to_be_enabled()
    page.get_by_text("CLI command").click()  # In a narrow window, this makes the panel taller.
    expect(page.locator(".command code")).to_be_visible()
    assert_every_stop_is_visible(page)


def test_the_review_does_not_open_on_top_of_the_edited_field(page: Page) -> None:
    set_screen(page, 390)
    field = control(page, "microphone.gain")
    field.focus()
    field.evaluate("(field) => field.scrollIntoView({ block: 'end' })")
    page.keyboard.type("0")
    expect(push_button(page)).to_be_visible()
    page.wait_for_function(f"() => ({FIND_COVERED})() === ''")


@pytest.mark.parametrize("width", [390, 1280])
def test_the_preview_of_a_rollback_covers_no_tab_stop(page: Page, ben: Fleet, width: int) -> None:
    for key, value in {"beam_size": 4, "model": "tiny", "silence": "PT3S", "keep_recordings": True}.items():
        ben.push("stt-worker", {key: value})
    set_screen(page, width, height=500)
    open_history(page)
    page.get_by_role("button", name="Roll back revision").first.click()
    expect(page.get_by_label("Rollback", exact=True)).to_be_visible()
    assert_every_stop_is_visible(page)


def test_escape_closes_a_result_or_the_menu_and_returns_the_focus(page: Page) -> None:
    set_screen(page, 390)
    result, menu = page.get_by_label("Last push"), page.get_by_role("button", name="Services")
    control(page, "microphone.gain").fill("3")
    push(page)
    expect(result.get_by_role("button", name="Close")).to_be_visible()
    page.keyboard.press("Escape")
    expect(result).to_have_count(0)
    expect(control(page, "microphone.gain")).to_be_focused()

    menu.click()
    page.keyboard.press("Tab")
    page.keyboard.press("Escape")
    expect(menu).to_have_attribute("aria-expanded", "false")
    expect(menu).to_be_focused()
