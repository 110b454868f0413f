"""Links, searches, filters and scrolling, on large and small screens."""

import pytest
from playwright.sync_api import Page, expect

from tars_settings import Fleet
from tests.ui.actions import SCREENS, assert_accessible, control, set_screen


def test_back_leads_to_the_place_in_a_long_list(page: Page) -> None:
    set_screen(page, 1280, height=300)
    place = control(page, "vad_threshold")
    expect(place).to_be_visible()
    page.evaluate("scrollTo(0, 150)")
    page.wait_for_function("() => history.state?.distance === 150")  # The CSP forbids polling a bare expression.
    page.get_by_role("link", name="tts-worker").dispatch_event("click")  # Playwright may scroll before a real click.
    expect(page.get_by_role("heading", level=1)).to_have_text("tts-worker")
    page.wait_for_function("() => scrollY === 0")
    page.go_back()
    expect(place).to_be_visible()
    page.wait_for_function("() => scrollY === 150")


def test_each_setting_has_a_link_for_a_colleague(page: Page) -> None:
    page.get_by_label("Details of vad_threshold").click()
    link = page.get_by_role("link", name="Link to this setting")
    address = page.evaluate("location.href").partition("#")[0] + link.get_attribute("href")
    page.goto("about:blank")
    page.goto(address)
    expect(control(page, "vad_threshold")).to_be_focused()


def test_a_search_also_finds_settings_of_other_services(page: Page) -> None:
    page.keyboard.press("/")
    page.keyboard.type("loudness")
    page.get_by_role("link", name="tts-worker/volume").click()
    expect(control(page, "volume")).to_be_focused()


def test_searching_finds_words_of_descriptions_and_advanced_settings(page: Page) -> None:
    page.get_by_label("Search", exact=True).fill("the decoder")  # Others have one of these words.
    expect(page.locator(".settings").get_by_role("listitem")).to_have_count(1)
    expect(control(page, "beam_size")).to_be_visible()


def test_a_filter_shows_only_changed_settings(page: Page, ben: Fleet) -> None:
    ben.push("_all", {"cloud.region": "us"})
    page.get_by_role("link", name="All services").first.click()
    expect(page.get_by_role("heading", level=1)).to_have_text("All services")
    page.get_by_label("Advanced").check()
    page.evaluate("location.hash = '_all/humor'")
    expect(control(page, "humor")).to_be_visible()
    page.get_by_label("Show", exact=True).select_option("Changed")
    expect(control(page, "humor")).to_have_count(0)
    expect(control(page, "cloud.region")).to_have_value("us")


def test_a_chosen_service_is_shown_from_its_beginning(page: Page) -> None:
    control(page, "microphone.gain").focus()  # This scrolls to the end.
    page.get_by_role("link", name="tts-worker").click()
    expect(page.get_by_role("heading", name="tts-worker")).to_be_in_viewport()


def test_on_a_phone_the_list_of_changes_does_not_cover_the_edited_field(page: Page) -> None:
    set_screen(page, 390, height=700)
    assert control(page, "vad_threshold").evaluate("it => getComputedStyle(it).fontSize") == "16px", "iOS would zoom"
    control(page, "vad_threshold").fill("0.7")
    control(page, "microphone.gain").fill("5")
    form = page.get_by_role("form")
    expect(form).to_contain_text("must be at most 4")
    field_box, form_box = control(page, "microphone.gain").bounding_box(), form.bounding_box()
    assert field_box
    assert form_box
    assert field_box["y"] + field_box["height"] < form_box["y"]


@pytest.mark.parametrize(("width", "scheme"), SCREENS)
def test_the_page_is_accessible(page: Page, width: int, scheme: str) -> None:
    set_screen(page, width, scheme)
    control(page, "vad_threshold").fill("0.7")
    control(page, "microphone.gain").fill("5")
    expect(page.get_by_role("form")).to_contain_text("must be at most 4")
    assert_accessible(page)


def test_on_a_phone_a_link_leads_from_another_view_to_its_setting(page: Page, ben: Fleet) -> None:
    set_screen(page, 390, height=700)
    epoch = ben.push("stt-worker", {"microphone.gain": 5}, force=True).epoch
    page.get_by_role("link", name="Overview").click()
    expect(page.get_by_role("heading", level=1)).to_have_text("Overview")
    page.get_by_label("Health").get_by_role("link", name="microphone.gain").first.click()
    expect(control(page, "microphone.gain")).to_be_focused()
    ben.roll_back("stt-worker", epoch)


@pytest.mark.parametrize("selection", ["language", "With problems"])
def test_a_link_leads_to_a_setting_that_is_not_shown(page: Page, selection: str) -> None:
    control(page, "microphone.gain").fill("5")
    if selection == "language":
        page.get_by_label("Search", exact=True).fill(selection)
    else:
        page.get_by_label("Show", exact=True).select_option(selection)
    expect(control(page, "microphone.gain")).to_have_count(0)
    page.get_by_role("form").get_by_role("link", name="microphone.gain").click()
    expect(control(page, "microphone.gain")).to_be_focused()
