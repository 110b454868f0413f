"""Edits before their push: what the page says about them, and how long it keeps them."""

import urllib.request

from playwright.sync_api import Page, expect

from tars_settings import Fleet
from tests.support.fleets import WorkerProcess
from tests.ui.actions import control, expire_in, push, push_button, row


def test_discarded_changes_can_be_brought_back(page: Page) -> None:
    control(page, "silence").fill("9")
    page.get_by_role("form").get_by_role("button", name="Discard").click()
    expect(control(page, "silence")).not_to_have_value("9")
    page.get_by_role("button", name="Restore").click()
    expect(control(page, "silence")).to_have_value("9")
    page.get_by_role("form").get_by_role("button", name="Discard").click()
    control(page, "vad_threshold").fill("0.8")
    expect(page.get_by_role("button", name="Restore")).to_have_count(0)


def test_what_was_typed_is_there_again_when_the_tab_comes_back(page: Page, ben: Fleet) -> None:
    control(page, "silence").fill("9")
    page.get_by_label("Advanced").check()
    control(page, "cloud.key").fill("open-sesame")
    control(page, "cloud.proxy").fill("http://ann:open-sesame@proxy")
    expire_in(page, "1 hour")
    page.wait_for_function("() => JSON.stringify({ ...sessionStorage }).includes('silence')")
    assert "open-sesame" not in page.evaluate("JSON.stringify({ ...sessionStorage, ...localStorage })")
    page.reload()
    expect(control(page, "silence")).to_have_value("9")
    expect(control(page, "cloud.key")).to_have_value("")
    push(page)
    expect(page.get_by_role("status")).to_contain_text("3 of 3 workers applied it")
    ben.refresh()
    assert ben.history("stt-worker")[0].for_s == 3600
    page.reload()
    expect(control(page, "silence")).to_have_value("9s")
    expect(page.get_by_role("form")).to_have_count(0)


def test_a_value_outside_of_the_limits_cannot_be_pushed(page: Page) -> None:
    control(page, "microphone.gain").fill("5")
    expect(row(page, "microphone.gain")).to_contain_text("must be at most 4")
    expect(push_button(page)).to_be_disabled()


def test_what_nobody_can_see_in_a_secret_is_named(page: Page) -> None:
    hint = row(page, "cloud.key").get_by_text("leading or trailing whitespace")
    control(page, "cloud.key").fill("open sesame")
    expect(hint).to_have_count(0)
    control(page, "cloud.key").fill("open-sesame ")
    expect(hint).to_be_visible()


def test_a_decimal_comma_is_a_point_where_it_cannot_be_anything_else(page: Page) -> None:
    control(page, "vad_threshold").fill("0,25")
    expect(page.get_by_role("form")).to_contain_text("→ 0.25")


def test_of_a_long_text_only_the_changed_words_are_shown(page: Page) -> None:
    words = ["the", "lamp", "and", "the", "radio", "are", "in", "the", "kitchen", "and", "so", "is", "the", "cat"]
    control(page, "microphone.device").fill(" ".join(words))
    push(page)
    expect(page.get_by_role("status")).to_contain_text("3 of 3 workers applied it")
    words[4] = "television"
    control(page, "microphone.device").fill(" ".join(words))
    passage = page.get_by_role("form").locator(".diff-passage")
    expect(passage.locator("del, ins")).to_have_text(["radio", "television"])
    expect(passage).not_to_contain_text("cat")
    page.get_by_role("button", name="Discard", exact=True).click()
    page.get_by_label("Reset to default, microphone.device").click()
    push(page)
    expect(page.get_by_role("form")).to_have_count(0)


def test_edits_are_shown_as_a_command(page: Page) -> None:
    control(page, "wake_words").fill("hey tars\nit's me")
    control(page, "cloud.key").fill("open-sesame")
    page.get_by_label("Reason").fill("party")
    page.get_by_text("CLI command").click()
    command = """tars-settings push stt-worker 'wake_words=["hey tars", "it'"'"'s me"]' cloud.key --reason party"""
    expect(page.get_by_role("form").locator("code")).to_have_text(command)
    expect(page.get_by_role("form")).to_contain_text('+wake_words[1] "it\'s me"')


def test_pushed_changes_are_forgotten_also_if_the_user_leaves_at_once(own_page: Page) -> None:
    page = own_page
    page.get_by_role("link", name="All services").first.click()
    expect(page.get_by_role("heading", level=1)).to_have_text("All services")
    page.evaluate("location.hash = '_all/humor'")
    expect(control(page, "humor")).to_be_focused()
    # No later state of this place arrives.
    page.evaluate("""async () => {
      const { model } = await import("./state/model.js");
      let { state } = model;
      const set = (next) => next.scope !== "_all" && (state = next);
      Object.defineProperty(model, "state", { get: () => state, set });
    }""")
    control(page, "humor").fill("61")
    push(page)
    expect(page.get_by_role("status")).to_contain_text("1 of 1 worker applied it")
    page.get_by_role("link", name="stt-worker").first.click()
    expect(page.get_by_role("heading", level=1)).to_have_text("stt-worker")
    expect(page.get_by_label("Other changes")).to_have_count(0)


def test_changes_are_visible_from_other_services_until_they_are_pushed(page: Page, ben: Fleet) -> None:
    control(page, "vad_threshold").fill("0.8")
    page.get_by_role("link", name="All services").first.click()
    expect(page.get_by_role("heading", level=1)).to_have_text("All services")
    page.evaluate("location.hash = '_all/humor'")
    control(page, "humor").fill("60")
    push(page)
    expect(page.get_by_role("status")).to_contain_text("1 of 1 worker applied it")
    ben.refresh()
    assert ben.values("router")["humor"] == 60
    expect(page.get_by_label("Other changes")).to_contain_text("stt-worker: 1 change")
    page.get_by_label("Other changes").get_by_role("link").click()
    expect(control(page, "vad_threshold")).to_have_value("0.8")
    push(page)
    expect(page.get_by_label("Other changes")).to_have_count(0)


def test_a_secret_is_sent_only_when_it_is_revealed(page: Page, address: str, ben: Fleet) -> None:
    ben.push("stt-worker", {"cloud": {"key": "open-sesame", "region": "us"}}, reason="new key")
    expect(row(page, "cloud.key")).to_contain_text("new key")
    with urllib.request.urlopen(f"{address}/api/state?scope=stt-worker") as response:
        state = response.readline()
    assert b"new key" in state
    assert b"open-sesame" not in state
    page.get_by_role("button", name="Show cloud.key").click()
    expect(control(page, "cloud.key")).to_have_value("open-sesame")
    ben.push("stt-worker", {"cloud.key": "new-sesame"})
    expect(control(page, "cloud.key")).to_have_value("")  # A revealed secret that is out of date is hidden.
    page.get_by_role("button", name="Show cloud.key").click()
    expect(control(page, "cloud.key")).to_have_value("new-sesame")
    control(page, "cloud.key").fill("")
    expect(control(page, "cloud.key")).to_have_value("")


def test_a_pasted_secret_loses_the_line_break_at_its_end(page: Page, workers: dict[str, WorkerProcess]) -> None:
    control(page, "microphone.device").fill("open-sesame\n")
    page.keyboard.press("Control+A")
    page.keyboard.press("Control+C")
    control(page, "Discard the change to microphone.device").click()
    control(page, "cloud.key").press("Control+V")
    push(page)
    expect(page.get_by_role("status")).to_contain_text("3 of 3 workers applied it")
    assert workers["hallway"].state.settings["cloud"]["key"].get_secret_value() == "open-sesame"
