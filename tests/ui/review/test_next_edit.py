"""An edit that begins after a push, while the page still awaits the state that reflects the push."""

from collections.abc import Iterator
from contextlib import contextmanager

from playwright.sync_api import Page, Route, expect

from tars_settings import Fleet
from tests.ui.actions import control, expire_in, push, push_button, row, wait_for_requests


@contextmanager
def push_with_late_state(page: Page, key: str, text: str) -> Iterator[None]:
    """Push a value. The page gets the result before the block, and the new state after it."""
    held: list[Route] = []
    control(page, key).fill(text)
    page.get_by_label("Reason").fill(f"try {text}")
    page.route("**/api/state*", lambda route: held.append(route))
    page.evaluate("dispatchEvent(new Event('refresh'))")  # Ends the current stream.
    wait_for_requests(page, held)
    push(page)
    expect(page.get_by_label("Last push").get_by_role("button", name="Close")).to_be_visible()
    yield
    page.unroute("**/api/state*")  # Releases the requests.
    expect(row(page, key)).to_contain_text(f"try {text}")


def test_typing_replaces_a_selected_value_that_the_state_has_reformatted(page: Page) -> None:
    with push_with_late_state(page, "silence", "11"):
        control(page, "silence").select_text()
    expect(control(page, "silence")).to_have_value("11s")
    page.keyboard.type("12")
    assert control(page, "silence").input_value() == "12"


def test_the_caret_stays_in_a_value_that_the_state_has_reformatted(page: Page) -> None:
    with push_with_late_state(page, "silence", "13"):
        control(page, "silence").press("End")
    page.keyboard.press("Backspace")
    page.keyboard.type("4")
    assert control(page, "silence").input_value() == "14s"


def test_typing_replaces_a_selected_text_that_another_operator_has_changed(page: Page, ben: Fleet) -> None:
    control(page, "microphone.device").select_text()
    ben.push("stt-worker", {"microphone.device": "a longer name"})
    expect(control(page, "microphone.device")).to_have_value("a longer name")
    page.keyboard.type("usb")
    assert control(page, "microphone.device").input_value() == "usb"


def test_a_return_to_the_former_value_stays_an_edit(page: Page) -> None:
    with push_with_late_state(page, "vad_threshold", "0.7"):
        control(page, "vad_threshold").fill("0.5")
    assert control(page, "vad_threshold").input_value() == "0.5"
    expect(page.get_by_role("form")).to_contain_text("0.7 → 0.5")


def test_the_next_form_waits_for_the_state_that_resets_its_reason_and_ttl(page: Page, ben: Fleet) -> None:
    with push_with_late_state(page, "microphone.gain", "2"):
        control(page, "microphone.gain").fill("3")
        assert push_button(page).count() == 0
    expire_in(page, "1 hour")
    push(page)
    expect(page.get_by_role("status")).to_have_text("3 of 3 workers applied it")
    ben.refresh()
    (gain,) = [setting for setting in ben.settings("stt-worker") if setting.info.key == "microphone.gain"]
    assert (gain.value, gain.assignment.for_s, gain.assignment.reason) == (3, 3600, "")


def test_an_own_push_is_no_conflict_after_its_result_is_closed(page: Page) -> None:
    with push_with_late_state(page, "silence", "15"):
        page.get_by_label("Last push").get_by_role("button", name="Close").click()
        control(page, "silence").fill("16")
    assert "while you were editing" not in row(page, "silence").inner_text()
    expect(page.get_by_role("form")).to_contain_text("15s → 16s")
