"""Searches and rollbacks in the history of a fleet on a real broker."""

import re
from datetime import date

from playwright.sync_api import Locator, Page, expect

from tars_settings import Fleet
from tests.support.waiting import wait_until
from tests.ui.actions import control, open_history, undo


def test_an_undo_says_what_became_of_it_wherever_the_user_is(page: Page, ben: Fleet) -> None:
    def undo_change(text: str) -> Locator:
        page.locator(".entry").filter(has_text=text).get_by_role("button", name="Roll back").click()
        return page.get_by_label("Rollback", exact=True).get_by_role("button", name="Roll back")

    page.get_by_role("link", name="History", exact=True).click()
    for volume in 30, 31:
        ben.push("tts-worker", {"volume": volume})
    undo_change("→ 31").click()
    expect(page.get_by_role("status")).to_contain_text("of tts-worker: 1 of 1 worker applied it")
    ben.push("tts-worker", {"volume": 32})
    confirmation = undo_change("→ 32")
    expect(confirmation).to_be_visible()
    ben.push("tts-worker", {"volume": 33})
    confirmation.click()
    expect(page.get_by_role("status")).to_contain_text("of tts-worker: Nothing was changed")
    page.get_by_role("link", name="router 1 worker online").click()
    expect(page.get_by_label("Last push")).to_have_count(0)


def test_an_entry_of_the_history_is_undone(page: Page, ben: Fleet) -> None:
    epoch = ben.push("stt-worker", {"microphone.device": "usb"}).epoch
    ben.push("stt-worker", {"language": "de"})
    expect(control(page, "microphone.device")).to_have_value("usb")
    open_history(page)
    page.get_by_role("button", name=f"Roll back revision {epoch} of stt-worker", exact=True).click()
    plan = page.get_by_label("Rollback", exact=True)
    expect(plan).to_contain_text("microphone.device")
    expect(plan).not_to_contain_text("language")
    page.keyboard.press("Enter")
    page.go_back()
    expect(control(page, "microphone.device")).to_have_value("default")
    expect(control(page, "language")).to_have_value("de")


def test_the_log_has_the_changes_of_all_services_with_former_values(page: Page, ben: Fleet) -> None:
    ben.push("tts-worker", {"volume": 60}, reason="visitors")
    ben.push("tts-worker", {"volume": 40}, reason="neighbours")
    page.get_by_role("link", name="History", exact=True).click()
    page.get_by_label("Search changes").fill("NEIGHBOURS volume")
    entries = page.locator(".log .entry")
    expect(entries).to_have_count(1)
    expect(entries).to_contain_text(re.compile("tts-worker.*ben"))
    expect(entries).to_contain_text("60 → 40")
    undo(page, "Roll back revision")
    wait_until(lambda: ben.values("tts-worker")["volume"] == 60)
    page.get_by_label("Search changes").fill("")
    page.get_by_label("Service", exact=True).select_option("stt-worker")
    expect(page.get_by_label("Group or worker")).to_be_visible()
    expect(entries.filter(has_text="volume")).to_have_count(0)
    page.get_by_label("Service", exact=True).select_option("All services")
    expect(entries.filter(has_text="volume").first).to_be_visible()


def test_what_changed_has_a_place_that_a_colleague_can_open(page: Page, ben: Fleet) -> None:
    ben.push("tts-worker", {"volume": 61}, reason="guests of ours")
    for volume in range(52):
        ben.push("tts-worker", {"volume": volume}, timeout_s=0)
    page.get_by_role("link", name="History", exact=True).click()
    changes = page.locator(".log")
    expect(changes.get_by_role("heading", level=2)).to_have_text(date.today().strftime("%A, %B %-d, %Y"))
    expect(changes.locator("ol > li")).to_have_count(50)
    expect(changes.get_by_text("guests of ours")).to_have_count(0)
    changes.get_by_role("button", name="older change").click()
    expect(changes.locator("ol > li").nth(52)).to_be_visible()

    page.get_by_label("Search changes").fill("tts-worker guests of ours")
    expect(changes.locator("ol > li")).to_have_count(1)
    expect(changes).to_contain_text("→ 61")
    expect(changes).to_contain_text("No older changes.")
    page.reload()
    expect(page.get_by_label("Search changes")).to_have_value("tts-worker guests of ours")
    expect(changes.locator("ol > li")).to_have_count(1)
    page.get_by_label("Until").fill("2026-01-31")
    expect(changes).to_contain_text("No matching changes.")

    page.get_by_role("link", name="tts-worker").first.click()
    open_history(page)
    expect(page.get_by_label("Search changes")).to_have_value("")
    expect(changes.get_by_text("revision").first).to_be_visible()


def test_a_long_history_opens_without_losing_the_focus(page: Page, ben: Fleet) -> None:
    for rate in range(8001, 8053):
        ben.push("stt-worker", {"sample_rate": rate}, timeout_s=0)
    open_history(page)
    page.get_by_role("button", name="Show more").press("Enter")
    expect(page.locator(".log .entry").nth(50).locator("a").first).to_be_focused()
