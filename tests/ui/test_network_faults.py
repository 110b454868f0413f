"""The page says what is true when requests and responses are slow or lost."""

import pytest
from playwright.sync_api import Page, Request, Route, expect

from tars_settings import Fleet
from tests.support.waiting import wait_until
from tests.ui.actions import control, expire_in, push, row, undo, wait_for_requests
from tests.ui.conftest import OpenPage

FAULTS = {
    "the request is lost": lambda route: route.abort(),
    "the answer is lost": lambda route: (route.fetch(), route.abort()),
    "a proxy does not wait for the answer": lambda route: (route.fetch(), route.fulfill(status=504, body="<p>Timeout")),
    "the answer is empty": lambda route: (route.fetch(), route.fulfill(body="")),
    "the request arrives twice": lambda route: (route.fetch(), route.continue_()),
}
"""What happens to a request when a phone changes its network."""
SET_HIDDEN = """(isHidden) => {
  Object.defineProperty(document, "hidden", { configurable: true, value: isHidden });
  document.dispatchEvent(new Event("visibilitychange", { bubbles: true }));
}"""
"""A headless browser never hides a tab."""
NO_BROKER = {"error": "cannot connect to mqtt://nas"}


def test_a_failed_push_keeps_its_reason_and_duration(page: Page, ben: Fleet) -> None:
    control(page, "silence").fill("6")
    page.get_by_label("Reason").fill("party")
    expire_in(page, "1 hour")
    page.route("**/api/push", lambda route: route.abort(), times=1)
    push(page)
    expect(page.get_by_role("heading", name="No response")).to_be_visible()
    push(page)
    expect(page.get_by_role("status")).to_contain_text("3 of 3 workers applied it")
    ben.refresh()
    assert (ben.history("stt-worker")[0].for_s, ben.history("stt-worker")[0].reason) == (3600, "party")


def test_a_slow_network_makes_nothing_untrue(own_page: Page) -> None:
    page, held = own_page, []
    page.route("**/api/push", lambda route: held.append(route), times=1)
    network = page.context.new_cdp_session(page)
    slow = {"offline": False, "latency": 300, "downloadThroughput": -1, "uploadThroughput": -1}
    network.send("Network.enable")
    network.send("Network.emulateNetworkConditions", slow)
    control(page, "silence").fill("20s")
    push(page)
    expect(page.get_by_role("status")).to_have_text("Pushing…")
    wait_for_requests(page, held)
    held[0].continue_()
    expect(page.get_by_role("status")).to_have_text("3 of 3 workers applied it")
    undo(page, "Roll back")
    expect(control(page, "silence")).not_to_have_value("20s")


@pytest.mark.parametrize("fault", FAULTS)
def test_whatever_gets_lost_the_page_says_what_is_true(page: Page, ben: Fleet, fault: str) -> None:
    is_pushed = fault != "the request is lost"
    is_answered = fault == "the request arrives twice"
    result = page.get_by_label("Last push").get_by_role("heading")
    streams: list[Request] = []
    page.on("request", lambda request: "/api/state" in request.url and streams.append(request))
    first = 10 + 2 * list(FAULTS).index(fault)
    for value in f"{first}s", f"{first + 1}s":
        ben.refresh()
        epoch = ben.last_epoch("stt-worker")
        for path in ("check", "push", "undo"):
            page.route(f"**/api/{path}", FAULTS[fault], times=1)
        control(page, "silence").fill(value)
        push(page)
        expect(result).to_have_text("3 of 3 workers applied it" if is_pushed else "No response")
        if not is_pushed:
            ben.refresh()
            assert ben.last_epoch("stt-worker") == epoch
            push(page)
            expect(result).to_have_text("3 of 3 workers applied it")
        expect(page.get_by_text("The server's response was lost")).to_have_count(int(is_pushed and not is_answered))
        expect(page.get_by_role("form")).to_have_count(0)
        expect(control(page, "silence")).to_have_value(value)
        wait_until(lambda epoch=epoch: ben.last_epoch("stt-worker") > epoch)
        undo(page, "Roll back")
        expect(result).to_contain_text("Rollback of revision")
        expect(result).to_contain_text("3 of 3 workers applied it" if is_pushed else "No response")
        if is_pushed:
            expect(control(page, "silence")).not_to_have_value(value)
    assert len(streams) < 20, "it must not ask again and again"


def test_the_push_of_somebody_else_is_not_taken_for_a_lost_one(page: Page, ben: Fleet) -> None:
    control(page, "silence").fill("7")
    page.route("**/api/push", lambda route: route.abort(), times=1)
    push(page)
    expect(page.get_by_role("heading", name="No response")).to_be_visible()
    ben.push("stt-worker", {"silence": "PT6S"}, by="ben")
    expect(row(page, "silence")).to_contain_text("changed this to 6s while you were editing")
    expect(page.get_by_role("heading", name="No response")).to_be_visible()


def test_the_message_about_a_lost_server_ends_with_the_next_answer(
    open_page: OpenPage, address: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("tars_settings.ui.api.streams.MAX_STATE_S", 3600)  # The page must ask for the state by itself.
    page, held = open_page(address), []
    page.route("**/api/check", lambda route: route.abort(), times=1)
    page.route("**/api/state*", lambda route: held.append(route), times=1)
    control(page, "microphone.gain").fill("3.5")
    expect(page.get_by_role("alert")).to_contain_text("Cannot reach the server")
    wait_for_requests(page, held)
    held[0].abort()
    expect(page.get_by_role("alert")).to_have_count(0)


@pytest.mark.parametrize("has_other_error", [False, True])
def test_a_tab_that_returns_to_a_silent_server_stops_calling_workers_healthy(
    own_page: Page, has_other_error: bool
) -> None:
    page, held = own_page, []
    expect(page.get_by_label("Health")).to_contain_text("3 healthy")
    page.clock.install()
    page.evaluate(SET_HIDDEN, True)
    if has_other_error:
        page.route("**/api/settings", lambda route: route.fulfill(status=403, json={"error": "not allowed"}))
        page.get_by_label("Search", exact=True).fill("gain")
        expect(page.get_by_role("alert")).to_contain_text("not allowed")
    page.route("**/api/state*", lambda route: held.append(route))
    page.evaluate(SET_HIDDEN, False)
    wait_for_requests(page, held)
    page.clock.run_for(11_000)
    expect(page.get_by_role("alert")).to_contain_text("Cannot reach the server")
    expect(page.get_by_label("Health")).to_have_count(0)


def test_a_new_page_waits_for_a_server_that_is_still_trying_its_broker(new_tab: OpenPage, address: str) -> None:
    page = new_tab()
    held: list[Route] = []
    page.clock.install()
    page.route("**/api/state*", lambda route: held.append(route))
    page.goto(address)
    wait_for_requests(page, held)
    page.clock.run_for(30_000)
    held[0].fulfill(status=503, json=NO_BROKER)
    expect(page.get_by_role("alert")).to_contain_text(NO_BROKER["error"])


def test_health_is_unknown_while_a_restarted_server_has_no_broker(own_page: Page) -> None:
    page, held = own_page, []
    expect(page.get_by_label("Health")).to_contain_text("3 healthy")
    page.clock.install()
    page.route("**/api/state*", lambda route: held.append(route))
    page.evaluate("dispatchEvent(new Event('refresh'))")
    wait_for_requests(page, held)
    held[0].fulfill(status=503, json=NO_BROKER)
    expect(page.get_by_role("alert")).to_contain_text(NO_BROKER["error"])
    expect(page.get_by_label("Health")).to_have_count(0)

    wait_for_requests(page, held, 2)
    page.clock.run_for(30_000)  # The server tries its broker again.
    expect(page.get_by_role("alert")).to_contain_text(NO_BROKER["error"])
