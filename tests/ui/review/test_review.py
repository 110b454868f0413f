"""The review panel and the scope bar, in a browser."""

import pytest
from playwright.sync_api import Locator, Page, Route, expect
from starlette.exceptions import HTTPException
from starlette.requests import Request

from tars_settings import Fleet
from tars_settings.ui import create_app
from tests.support.fleets import WorkerProcess
from tests.support.waiting import wait_until
from tests.support.web import serve_app
from tests.ui.actions import (
    SCREENS,
    assert_accessible,
    control,
    push,
    push_button,
    set_screen,
    wait_for_requests,
)
from tests.ui.conftest import OpenPage

IS_UNCOVERED = """element => {
  const { x, y, width, height } = element.getBoundingClientRect();
  return element.contains(document.elementFromPoint(x + width / 2, y + height / 2));
}"""


def diff(page: Page) -> Locator:
    """The diff in the review panel, unless it is outdated."""
    return page.get_by_role("form").locator(".diff").filter(visible=True)


def test_the_panel_shows_the_diff_and_who_keeps_another_value(page: Page, ben: Fleet) -> None:
    ben.push("stt-worker@kitchen", {"microphone.device": "<b>usb</b>"})
    control(page, "language").select_option("de")
    control(page, "microphone.device").fill("<img src=x>")
    control(page, "silence").fill("90")
    expect(diff(page).get_by_role("listitem")).to_have_text(
        [
            '+language "auto" (default) → "de"',
            "+silence 2s (default) → 1m30s",
            '+microphone.device "default" (default) → "<img src=x>"',
        ]
    )
    impact = page.get_by_label("Affected workers")
    expect(impact).to_contain_text("1 of 3 workers would get the full change")
    expect(impact).to_contain_text('kitchen keeps microphone.device = "<b>usb</b>"')
    expect(impact).to_contain_text("studio sets language in its environment")
    expect(page.get_by_role("form").locator("img, b")).to_have_count(0)
    ben.push("stt-worker@kitchen", unset=["microphone.device"])
    expect(impact).to_contain_text("2 of 3 workers would get the full change")


def test_the_review_the_result_and_the_rollback_show_the_same_diff(page: Page) -> None:
    control(page, "silence").fill("90")
    expect(diff(page)).to_have_text("+silence 2s (default) → 1m30s")
    push(page)
    result = page.get_by_label("Last push")
    expect(result.locator(".diff")).to_have_text("+silence 2s (default) → 1m30s")
    result.get_by_role("button", name="Roll back").click()
    rollback = page.get_by_label("Rollback", exact=True)
    expect(rollback.locator(".diff")).to_have_text("−silence 1m30s → 2s (default)")  # noqa: RUF001
    rollback.get_by_role("button", name="Roll back").click()
    expect(control(page, "silence")).to_have_value("2s")


@pytest.mark.parametrize("width", [390, 1280])
def test_the_target_stays_in_view(page: Page, width: int) -> None:
    set_screen(page, width, height=500)
    menu = page.get_by_label("Workers to change")
    for scope, name in [("", "3 workers"), ("@rev-b", "rev-b (1 worker)"), ("@kitchen", "kitchen")]:
        page.evaluate(f"location.hash = 'stt-worker{scope}/microphone.gain'")
        expect(menu).to_have_value(f"stt-worker{scope}")
        control(page, "microphone.gain").fill("2")
        expect(push_button(page)).to_have_text(f"Push to {name}")
        assert page.evaluate("scrollY") > 0
        for element in (menu, page.get_by_role("heading", level=1), push_button(page)):
            assert element.evaluate(IS_UNCOVERED)


def test_an_outdated_preview_is_never_shown(own_page: Page, ben: Fleet) -> None:
    page, held = own_page, []
    control(page, "vad_threshold").fill("0.6")
    expect(diff(page)).to_contain_text("→ 0.6")
    page.get_by_text("CLI command").click()
    page.route("**/api/preview", lambda route: held.append(route))
    for number, text in enumerate(["0.7", "0.8"], 1):
        control(page, "vad_threshold").fill(text)
        assert diff(page).count() == page.get_by_role("form").locator("code").count() == 0
        wait_for_requests(page, held, number)
    held[1].continue_()
    expect(diff(page)).to_contain_text("→ 0.8")
    with page.expect_response("**/api/preview") as late:
        held[0].continue_()
    late.value.finished()
    expect(page.get_by_role("form").locator("code")).to_contain_text("vad_threshold=0.8")
    ben.push("stt-worker@hallway", {"vad_threshold": 0.1})
    expect(diff(page)).to_have_count(0)
    page.unroute("**/api/preview")
    expect(page.get_by_label("Affected workers")).to_contain_text("hallway keeps 0.1")
    ben.push("stt-worker@hallway", unset=["vad_threshold"])


def test_lost_requests_are_repeated(page: Page) -> None:
    for path in ("check", "preview"):
        page.route(f"**/api/{path}", lambda route: route.abort(), times=1)
    control(page, "vad_threshold").fill("7")
    expect(diff(page)).to_contain_text("7")
    expect(page.get_by_role("form")).to_contain_text("must be at most 1")


def test_a_draft_for_a_vanished_setting_can_be_discarded(page: Page, ben: Fleet) -> None:
    ben.push("stt-worker", {"legacy": 1}, force=True)
    control(page, "legacy").fill("2")
    control(page, "microphone.gain").fill("2")
    ben.push("stt-worker", unset=["legacy"])
    orphans = page.get_by_label("Changes to removed settings")
    expect(orphans).to_contain_text("legacy")
    expect(diff(page).get_by_role("listitem")).to_have_count(1)
    orphans.get_by_role("button", name="Discard").click()
    expect(orphans).to_have_count(0)
    expect(control(page, "microphone.gain")).to_have_value("2")


def test_a_read_only_user_is_told_and_sends_nothing(open_page: OpenPage, ben: Fleet) -> None:
    def get_user(request: Request) -> str:
        if request.method == "POST":
            raise HTTPException(403, "eva may only read")
        return "eva"

    with serve_app(create_app(ben, get_user)) as address:
        page, methods = open_page(address), set[str]()
        page.on("request", lambda request: methods.add(request.method))
        expect(page.get_by_text("Read-only")).to_be_visible()
        expect(control(page, "vad_threshold")).not_to_be_editable()
        ben.push("stt-worker", {"model": "tiny"})
        expect(control(page, "model")).to_have_value("tiny")
        assert "POST" not in methods
        page.get_by_role("link", name="tts-worker").click()


def test_a_canary_rollout_starts_from_the_panel(page: Page, ben: Fleet, workers: dict[str, WorkerProcess]) -> None:
    # Any preview, even one that is already under way, could find the running rollout and disable the button.
    page.route("**/api/preview", lambda route: route.fulfill(json=route.fetch().json() | {"refusal": ""}))
    control(page, "vad_threshold").fill("0.65")
    page.get_by_role("radio", name="Canary first").check()
    page.get_by_role("button", name="Remove rev-b").click()
    expect(page.get_by_role("button", name="Start rollout", exact=True)).to_be_disabled()
    page.get_by_label("Add a group").select_option("stt-worker@rev-b")
    page.get_by_label("Bake time").select_option("Bake each group for 30 minutes")
    command = "tars-settings push stt-worker vad_threshold=0.65 --canary rev-b --bake 30m"
    expect(page.get_by_role("form").locator("code")).to_have_text(command)
    start = page.get_by_role("button", name="Start rollout on rev-b")
    page.route("**/api/rollout", lambda route: (route.fetch(), route.abort()), times=1)
    start.click()
    expect(page.get_by_role("status")).to_have_text("No response")
    expect(page.locator(".rollout")).to_be_visible()
    start.press("Enter")  # Unlike a click, this cannot miss a button that the new preview moves.
    expect(page.get_by_role("status")).to_have_text("Rollout started on rev-b")
    expect(page.get_by_role("form")).to_have_count(0)
    wait_until(lambda: workers["studio"].state.settings["vad_threshold"] == 0.65)
    assert workers["kitchen"].state.settings["vad_threshold"] == 0.5
    ben.refresh()
    assert len(ben.snapshot("stt-worker").rollouts("stt-worker")) == 1
    expect(page.get_by_label("Last push").locator(".diff")).to_contain_text("→ 0.65")
    assert page.locator("progress").last.evaluate("bar => bar.position") == 0, "Firefox fills an indeterminate bar"
    ben.abort_rollout("stt-worker")
    expect(page.get_by_text("Rollout started")).to_have_count(0)
    page.unroute_all(behavior="ignoreErrors")


def test_a_rollout_that_would_be_refused_is_not_offered(page: Page, ben: Fleet) -> None:
    ben.push("stt-worker@rev-b", {"vad_threshold": 0.2})
    control(page, "vad_threshold").fill("0.66")
    page.get_by_role("radio", name="Canary first").check()
    form, start = page.get_by_role("form"), page.get_by_role("button", name="Start rollout on rev-b")
    expect(form).to_contain_text("stt-worker@rev-b overrides vad_threshold, so it cannot be a canary")
    expect(form).not_to_contain_text("tars-settings")
    expect(start).to_be_disabled()
    expect(diff(page)).to_contain_text("→ 0.66")
    ben.push("stt-worker@rev-b", unset=["vad_threshold"])
    expect(start).to_be_enabled()


def test_an_invalid_value_has_no_green_tick(page: Page, ben: Fleet) -> None:
    def claim_success(route):
        route.fulfill(json=route.fetch().json() | {"summary": "All workers", "is_complete": True})

    page.route("**/api/preview", claim_success)
    control(page, "vad_threshold").fill("0.66")
    expect(page.locator(".impact .complete")).to_be_visible()
    control(page, "vad_threshold").fill("7")
    expect(page.get_by_role("form")).to_contain_text("must be at most")
    expect(page.locator(".impact .complete")).to_have_count(0)
    page.unroute_all(behavior="ignoreErrors")


def test_on_a_phone_the_diff_is_in_view_before_the_button(page: Page) -> None:
    set_screen(page, 390, height=700)
    control(page, "vad_threshold").fill("0.67")
    expect(diff(page)).to_be_in_viewport(ratio=1)
    control(page, "microphone.device").fill("a name that is long enough to fill the panel " * 12)
    expect(diff(page)).to_contain_text("long enough")
    expect(push_button(page)).not_to_be_in_viewport()


def test_edits_cannot_be_pushed_before_their_preview_arrives(page: Page, workers: dict[str, WorkerProcess]) -> None:
    control(page, "vad_threshold").fill("0.61")
    expect(push_button(page)).to_be_enabled()
    held: list[Route] = []
    page.route("**/api/preview", lambda route: held.append(route), times=1)
    control(page, "vad_threshold").fill("0.62")
    assert push_button(page).is_disabled()
    wait_for_requests(page, held)
    held[0].continue_()
    expect(push_button(page)).to_be_enabled()
    page.get_by_label("Reason").fill("noise")
    page.keyboard.press("Enter")
    wait_until(lambda: workers["kitchen"].state.settings["vad_threshold"] == 0.62)


def test_a_fleet_that_keeps_changing_does_not_block_a_push(own_page: Page) -> None:
    page = own_page
    page.evaluate("""async () => {
      const { model } = await import("./state/model.js");
      setInterval(() => { model.state.fingerprint = String(Math.random()); model.update(); }, 50);
    }""")
    control(page, "vad_threshold").fill("0.63")
    push(page)
    expect(page.get_by_role("status")).to_contain_text("3 of 3 workers applied it")


@pytest.mark.parametrize(("width", "scheme"), SCREENS)
def test_the_panel_is_accessible(page: Page, ben: Fleet, width: int, scheme: str) -> None:
    text = "the microphone on the {} shelf, next to the radio in the kitchen"
    ben.push("stt-worker", {"microphone.device": text.format("upper"), "microphone.gain": 3})
    set_screen(page, width, scheme)
    expect(control(page, "microphone.gain")).to_have_value("3")
    control(page, "language").select_option("de")
    control(page, "microphone.gain").fill("2")
    control(page, "microphone.device").fill(text.format("lower"))
    page.get_by_role("radio", name="Canary first").check()
    expect(diff(page).locator(".diff-passage ins")).to_have_text("lower")
    assert_accessible(page)
