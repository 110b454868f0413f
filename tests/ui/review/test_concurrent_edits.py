"""The page while another operator changes the same settings."""

from playwright.sync_api import Page, Route, expect

from tars_settings import Fleet
from tests.ui.actions import control, push, push_button, row, undo


def test_a_push_from_the_command_line_appears_as_plain_text(page: Page, ben: Fleet) -> None:
    ben.push("stt-worker", {"microphone.gain": 2}, reason="<b>quiet</b> & far")
    expect(control(page, "microphone.gain")).to_have_value("2")
    expect(row(page, "microphone.gain")).to_contain_text("Set by ben (ops-1) just now: <b>quiet</b> & far")


def test_a_change_by_somebody_else_is_not_overwritten_unseen(page: Page, ben: Fleet) -> None:
    control(page, "vad_threshold").fill("0.9")
    ben.push("stt-worker", {"vad_threshold": 0.3})
    expect(row(page, "vad_threshold")).to_contain_text("ben (ops-1) changed this to 0.3 while you were editing")
    expect(push_button(page)).to_be_disabled()
    page.get_by_role("button", name="Keep mine").click()
    expect(control(page, "vad_threshold")).to_be_focused()
    push(page)
    expect(page.get_by_role("status")).to_contain_text("3 of 3 workers applied it")
    ben.refresh()
    assert ben.values("stt-worker")["vad_threshold"] == 0.9


def test_the_last_look_counts_when_two_people_push_at_once(page: Page, ben: Fleet) -> None:
    """The page has not received the pushes of ben yet."""

    def push_before(route: Route) -> None:
        ben.push("stt-worker", changes)
        route.continue_()

    page.route("**/api/push", push_before)
    changes = {"beam_size": 4}
    control(page, "vad_threshold").fill("0.6")
    push(page)
    expect(page.get_by_role("status")).to_contain_text("3 of 3 workers applied it")
    changes = {"vad_threshold": 0.3}
    control(page, "vad_threshold").fill("0.8")
    push(page)
    message = "ben (ops-1) has changed vad_threshold of stt-worker since you loaded it. Nothing was pushed"
    expect(page.get_by_label("Last push")).to_contain_text(message)
    page.unroute("**/api/push")
    page.get_by_role("button", name="Keep mine").click()
    push(page)
    expect(page.get_by_role("status")).to_contain_text("3 of 3 workers applied it")
    page.route("**/api/undo", push_before)
    undo(page, "Roll back")
    expect(page.get_by_label("Last push")).to_contain_text("later pushes have replaced all values of revision")
    page.unroute("**/api/undo")
    ben.push("stt-worker", unset=["beam_size", "vad_threshold"])


def test_an_edit_ends_if_somebody_else_pushes_the_same(page: Page, ben: Fleet) -> None:
    control(page, "vad_threshold").fill("0.35")
    expect(page.get_by_role("form")).to_contain_text("→ 0.35")
    ben.push("stt-worker", {"vad_threshold": 0.35})
    expect(page.get_by_role("form")).to_have_count(0)
