"""What people do on the local page."""

import json
import os
import re
import signal
import urllib.request
from datetime import date
from http.client import HTTPResponse
from urllib.error import HTTPError

import msgspec
import pytest
from playwright.sync_api import Browser, Locator, Page, Request, Route, expect

from tars_settings import Fleet, PushResult, WorkerKey
from tars_settings.errors import PushError
from tars_settings.fleet.history.log import Changes
from tars_settings.fleet.rollout.canaries import Canaries
from tars_settings.fleet.rollout.plan import Plan
from tars_settings.ui.answers import describe_result
from tests.support.fleets import BrokerFleet, WorkerProcess
from tests.support.waiting import wait_until
from tests.ui.conftest import Command, OpenPage, control, expire_in, open_history, push, push_button, row, undo

HALLWAY = WorkerKey("stt-worker@hallway", "silence")
STUDIO = WorkerKey("stt-worker@studio", "silence")


def test_a_change_reaches_all_workers(page: Page, workers: dict[str, WorkerProcess]) -> None:
    control(page, "vad_threshold").fill("0.7")
    control(page, "keep_recordings").check()
    expect(page.get_by_role("form")).to_contain_text(
        "vad_threshold 0.5 (default) → 0.7+keep_recordings false (default) → true"
    )
    page.keyboard.press("Control+s")
    page.keyboard.type("noisy kitchen\n")
    expect(page.get_by_role("status")).to_contain_text("3 of 3 workers applied it")
    expect(row(page, "vad_threshold")).to_contain_text("Set by ann (ops-1) just now: noisy kitchen")
    for worker in workers.values():
        assert (worker.state.settings["vad_threshold"], worker.state.settings["keep_recordings"]) == (0.7, True)


def test_a_value_that_workers_would_refuse_is_pushed_only_on_purpose(page: Page, ben: Fleet) -> None:
    """Workers sign nothing: somebody could have invented the refusal."""
    epoch, anyway = ben.last_epoch("stt-worker"), page.get_by_role("button", name="Force push")
    control(page, "wake_words").fill("hey tars\nyo")
    expect(page.get_by_role("form")).to_contain_text("yo")
    expect(anyway).to_have_count(0)
    push(page)
    expect(page.get_by_label("Last push")).to_contain_text("would reject wake_words")
    assert ben.last_epoch("stt-worker") == epoch
    anyway.click()
    expect(page.get_by_role("status")).to_contain_text("0 of 3 workers applied it")
    undo(page, "Roll back")
    control(page, "vad_threshold").fill("7")
    expect(row(page, "vad_threshold")).to_contain_text("must be at most 1")
    expect(push_button(page)).to_be_disabled()
    anyway.click()
    expect(row(page, "vad_threshold")).to_contain_text("hallway, kitchen, studio reject it: ")
    undo(page, "Roll back")


def test_a_refusal_is_shown_beside_its_setting_and_can_be_undone(page: Page, fleet: BrokerFleet) -> None:
    with fleet.operator() as operator:
        epoch = operator.push("stt-worker", {"wake_words": ["hey tars", "yo"]}, force=True).epoch
    expect(row(page, "wake_words")).to_contain_text(re.compile("hallway, kitchen, studio reject it: .*so short"))
    expect(row(page, "wake_words")).to_contain_text("hallway, kitchen, studio keep hey tars")
    open_history(page)
    undo(page, f"Roll back revision {epoch} ")
    page.go_back()
    expect(row(page, "wake_words")).not_to_contain_text("reject")
    expect(control(page, "wake_words")).to_have_value("hey tars")


@pytest.mark.parametrize(
    ("answer", "title", "note"),
    [
        ({"hidden": [HALLWAY]}, "0 of 1 worker applied it", "hallway: overrides silence: its local configuration"),
        ({"unknown": [HALLWAY]}, "0 of 1 worker applied it", "hallway: has no setting silence"),
        ({"restart": [HALLWAY]}, "2 of 2 workers applied it, 1 pending a restart", ""),
        ({"restart": [HALLWAY, STUDIO]}, "2 of 2 workers applied it, 2 pending a restart", ""),
        ({"waiting": ["stt-worker@attic"]}, "2 of 3 workers applied it", "attic: has not acknowledged yet"),
        (
            {"conflicts": ["ops-2"]},
            "2 of 2 workers applied it",
            "ops-2 pushed concurrently. Check which values took effect",
        ),
        ({"offline": ["stt-worker@attic"]}, "no worker is online", ""),
    ],
    ids=lambda value: next(iter(value)) if isinstance(value, dict) else "",
)
def test_each_answer_to_a_push_is_explained(page: Page, answer: dict[str, object], title: str, note: str) -> None:
    applied = [] if answer.keys() & {"hidden", "unknown", "offline"} else ["stt-worker@hallway", "stt-worker@studio"]
    result = msgspec.json.encode(
        describe_result(PushResult("stt-worker", 999, is_stored=True, **{"applied": applied, **answer}))
    )
    page.route("**/api/push", lambda route: route.fulfill(body=result + b"\n"), times=1)
    control(page, "silence").fill("7")
    push(page)
    expect(page.get_by_role("status")).to_have_text(title)
    expect(page.get_by_label("Last push")).to_contain_text(note)


def test_an_error_replaces_the_answers_to_a_push(page: Page) -> None:
    progress, error = {"epoch": 99, "waiting": ["stt-worker@hallway"]}, {"error": "revision 99 may be in effect"}
    body = f"{json.dumps(progress)}\n{json.dumps(error)}\n"
    page.route("**/api/push", lambda route: route.fulfill(body=body), times=1)
    control(page, "silence").fill("7")
    push(page)
    expect(page.get_by_label("Last push")).to_have_text("Revision 99 has a problemrevision 99 may be in effectClose")
    expect(page.get_by_role("form")).to_contain_text("→ 7s")


def test_the_next_push_does_not_wait_for_a_silent_worker(page: Page, workers: dict[str, WorkerProcess]) -> None:
    os.kill(workers["hallway"].pid, signal.SIGSTOP)
    control(page, "silence").fill("8")
    push(page)
    result = page.get_by_label("Last push")
    expect(result).to_contain_text("2 of 3 workers applied it")
    control(page, "microphone.gain").fill("3")
    expect(page.get_by_role("form")).to_be_visible()
    expect(result.get_by_role("button", name="Close")).to_have_count(0)
    push(page)
    os.kill(workers["hallway"].pid, signal.SIGCONT)
    expect(page.get_by_role("status")).to_have_text("3 of 3 workers applied it")
    settings = workers["hallway"].state.settings
    assert (settings["silence"].seconds, settings["microphone"]["gain"]) == (8, 3)


def test_the_answer_of_a_late_worker_replaces_that_it_has_not_answered(
    page: Page, workers: dict[str, WorkerProcess]
) -> None:
    os.kill(workers["hallway"].pid, signal.SIGSTOP)
    control(page, "silence").fill("6.5")
    push(page)
    result = page.get_by_label("Last push")
    expect(result.get_by_role("button", name="Close")).to_be_visible()
    expect(result).to_contain_text("hallway: has not acknowledged yet")
    os.kill(workers["hallway"].pid, signal.SIGCONT)
    expect(page.get_by_role("status")).to_have_text("3 of 3 workers applied it")
    expect(result).not_to_contain_text("has not acknowledged")
    page.keyboard.press("Escape")
    expect(result).to_have_count(0)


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
    assert ben.history("stt-worker")[0].for_s == 3600
    page.reload()
    expect(control(page, "silence")).to_have_value("9s")
    expect(page.get_by_role("form")).to_have_count(0)


def test_a_value_outside_of_the_limits_cannot_be_pushed(page: Page) -> None:
    control(page, "microphone.gain").fill("5")
    expect(row(page, "microphone.gain")).to_contain_text("must be at most 4")
    expect(push_button(page)).to_be_disabled()


def test_a_temporary_value_is_pushed_with_its_duration(page: Page, ben: Fleet) -> None:
    control(page, "silence").fill("5")
    expire_in(page, "10 minutes")
    push(page)
    expect(row(page, "silence")).to_contain_text("expires in 10 minutes")
    wait_until(lambda: ben.history("stt-worker")[0].for_s == 600)


def test_a_failed_push_keeps_its_reason_and_duration(page: Page, ben: Fleet) -> None:
    control(page, "silence").fill("6")
    page.get_by_label("Reason").fill("party")
    expire_in(page, "1 hour")
    page.route("**/api/push", lambda route: route.abort(), times=1)
    push(page)
    expect(page.get_by_role("heading", name="No response")).to_be_visible()
    push(page)
    expect(page.get_by_role("status")).to_contain_text("3 of 3 workers applied it")
    assert (ben.history("stt-worker")[0].for_s, ben.history("stt-worker")[0].reason) == (3600, "party")


FAULTS = {
    "the request is lost": lambda route: route.abort(),
    "the answer is lost": lambda route: (route.fetch(), route.abort()),
    "a proxy does not wait for the answer": lambda route: (route.fetch(), route.fulfill(status=504, body="<p>Timeout")),
    "the answer is empty": lambda route: (route.fetch(), route.fulfill(body="")),
    "the request arrives twice": lambda route: (route.fetch(), route.continue_()),
}
"""What happens to a request when a phone changes its network."""


def test_a_slow_network_makes_nothing_untrue(page: Page, ben: Fleet) -> None:
    network = page.context.new_cdp_session(page)
    slow = {"offline": False, "latency": 800, "downloadThroughput": -1, "uploadThroughput": -1}
    network.send("Network.enable")
    network.send("Network.emulateNetworkConditions", slow)
    control(page, "silence").fill("20s")
    push(page)
    expect(page.get_by_role("status")).to_have_text("Pushing…")
    expect(page.get_by_role("status")).to_have_text("3 of 3 workers applied it")
    undo(page, "Roll back")
    expect(control(page, "silence")).not_to_have_value("20s")
    network.send("Network.emulateNetworkConditions", slow | {"latency": 0})


@pytest.mark.parametrize("fault", FAULTS)
def test_whatever_gets_lost_the_page_says_what_is_true(page: Page, ben: Fleet, fault: str) -> None:
    is_pushed = fault != "the request is lost"
    is_answered = fault == "the request arrives twice"
    result = page.get_by_label("Last push").get_by_role("heading")
    streams: list[Request] = []
    page.on("request", lambda request: "/api/state" in request.url and streams.append(request))
    first = 10 + 2 * list(FAULTS).index(fault)
    for value in f"{first}s", f"{first + 1}s":
        epoch = ben.last_epoch("stt-worker")
        for path in ("check", "push", "undo"):
            page.route(f"**/api/{path}", FAULTS[fault], times=1)
        control(page, "silence").fill(value)
        push(page)
        expect(result).to_have_text("3 of 3 workers applied it" if is_pushed else "No response")
        if not is_pushed:
            assert ben.last_epoch("stt-worker") == epoch
            push(page)
            expect(result).to_have_text("3 of 3 workers applied it")
        expect(page.get_by_text("The server's response was lost")).to_have_count(int(is_pushed and not is_answered))
        expect(page.get_by_role("form")).to_have_count(0)
        expect(control(page, "silence")).to_have_value(value)
        wait_until(lambda epoch=epoch: ben.last_epoch("stt-worker") > epoch)
        undo(page, "Roll back")
        expect(result).to_have_text("3 of 3 workers applied it" if is_pushed else "No response")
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


def test_an_undo_says_what_became_of_it_wherever_the_user_is(page: Page, ben: Fleet) -> None:
    def undo_change(text: str) -> Locator:
        page.locator(".entry").filter(has_text=text).get_by_role("button", name="Roll back").click()
        return page.get_by_label("Rollback", exact=True).get_by_role("button", name="Roll back")

    page.get_by_role("link", name="History", exact=True).click()
    for volume in 30, 31:
        ben.push("tts-worker", {"volume": volume})
    undo_change("→ 31").click()
    expect(page.get_by_role("status")).to_have_text("In tts-worker: 1 of 1 worker applied it")
    ben.push("tts-worker", {"volume": 32})
    confirmation = undo_change("→ 32")
    ben.push("tts-worker", {"volume": 33})
    confirmation.click()
    expect(page.get_by_role("status")).to_have_text("In tts-worker: Nothing was changed")
    page.get_by_role("link", name="router 1 worker online").click()
    expect(page.get_by_label("Last push")).to_have_count(0)


def test_a_chip_follows_changes(page: Page, ben: Fleet) -> None:
    ben.push("stt-worker@studio", {"vad_threshold": 0.3})
    expect(row(page, "vad_threshold")).to_contain_text("studio 0.3")
    ben.push("stt-worker@studio", unset=["vad_threshold"])
    expect(row(page, "vad_threshold")).not_to_contain_text("studio")


def test_a_value_of_its_own_is_no_problem(page: Page, ben: Fleet) -> None:
    ben.push("stt-worker", {"language": "de"})
    expect(row(page, "language")).to_contain_text("studio en")
    page.get_by_label("Show", exact=True).select_option("With problems")
    expect(control(page, "language")).to_have_count(0)


def test_a_reset_for_a_time_says_when_the_value_returns(page: Page, ben: Fleet) -> None:
    ben.push("stt-worker", {"microphone.gain": 3.25})  # A unique value, so the next line waits for this push.
    expect(control(page, "microphone.gain")).to_have_value("3.25")
    row(page, "microphone.gain").get_by_role("button", name="Reset").click()
    expire_in(page, "10 minutes")
    page.get_by_text("CLI command").click()
    command = page.get_by_role("form").locator("code")
    expect(command).to_have_text("tars-settings unset stt-worker microphone.gain --for 10m")
    push(page)
    reset = "temporarily reset microphone.gain. The previous value is restored in 10 minutes."
    expect(page.locator(".trials")).to_contain_text(reset)
    page.get_by_role("button", name="Stop microphone.gain of stt-worker").click()
    expect(control(page, "microphone.gain")).to_have_value("3.25")
    expect(page.locator(".trials")).to_be_empty()


def test_what_nobody_can_see_in_a_secret_is_named(page: Page) -> None:
    hint = row(page, "cloud.key").get_by_text("leading or trailing whitespace")
    control(page, "cloud.key").fill("open sesame")
    expect(hint).to_have_count(0)
    control(page, "cloud.key").fill("open-sesame ")
    expect(hint).to_be_visible()


def test_a_decimal_comma_is_a_point_where_it_cannot_be_anything_else(page: Page) -> None:
    control(page, "vad_threshold").fill("0,25")
    expect(page.get_by_role("form")).to_contain_text("→ 0.25")


def test_back_leads_to_the_place_in_a_long_list(page: Page) -> None:
    page.set_viewport_size({"width": 1280, "height": 300})
    place = control(page, "vad_threshold")
    expect(place).to_be_visible()
    page.evaluate("scrollTo(0, 150)")
    page.wait_for_function("() => history.state?.distance === 150")  # The CSP forbids polling a bare expression.
    page.get_by_role("link", name="tts-worker").click()
    expect(page.get_by_role("heading", level=1)).to_have_text("tts-worker")
    page.wait_for_function("() => scrollY === 0")
    page.go_back()
    expect(place).to_be_visible()
    page.wait_for_function("() => scrollY === 150")
    page.set_viewport_size({"width": 1280, "height": 720})


def test_the_message_about_a_lost_server_ends_with_the_next_answer(page: Page) -> None:
    for path in ("check", "state"):
        page.route(f"**/api/{path}*", lambda route: route.abort(), times=1)
    control(page, "microphone.gain").fill("3.5")
    expect(page.get_by_role("alert")).to_contain_text("Cannot reach the server")
    expect(page.get_by_role("alert")).to_have_count(0, timeout=5_000)  # A stream of news has 15 seconds.


def test_the_page_shows_when_a_temporary_value_ends(page: Page, ben: Fleet) -> None:
    ben.push("stt-worker", {"model": "tiny"}, for_s=4)
    expect(control(page, "model")).to_have_value("tiny")
    expect(control(page, "model")).to_have_value("small")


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


def test_a_trial_of_somebody_else_is_shown_and_can_be_stopped(page: Page, ben: Fleet) -> None:
    ben.push("stt-worker@hallway", {"vad_threshold": 0.7}, for_s=600, by="ben")
    trial = "ben (ops-1) temporarily set vad_threshold = 0.7 in stt-worker@hallway. Expires in 10 minutes."
    expect(page.locator(".trials")).to_contain_text(trial)
    page.get_by_role("button", name="Stop vad_threshold of stt-worker@hallway").click()
    wait_until(lambda: not ben.assignments("stt-worker@hallway"))


def test_the_form_says_that_a_push_can_end_the_trial_of_somebody_else(page: Page, ben: Fleet) -> None:
    warning = page.get_by_role("form").get_by_text("Your push may cancel it.")
    with Canaries(ben, Plan("stt-worker", Changes({"vad_threshold": 0.65}), ("rev-b",), 600)) as trial:
        trial.check()
        trial.push(0)
        control(page, "silence").fill("7")
        expect(page.locator(".rollout")).to_contain_text(re.compile("vad_threshold.*0.65.*rev-b"))
        expect(warning).to_have_count(0)
        control(page, "vad_threshold").fill("0.75")
        expect(warning).to_have_text(
            "ben (ops-1) has a canary of vad_threshold in stt-worker@rev-b. Your push may cancel it."
        )
        expect(page.locator(".rollout")).to_contain_text("All workers 3 workers, if the canaries stay healthy")
        push(page)
        expect(page.get_by_role("form")).to_have_count(0)
        wait_until(lambda: ben.values("stt-worker").get("vad_threshold") == 0.75)
        with pytest.raises(PushError, match="changed vad_threshold of stt-worker during the rollout"):
            trial.require_stages_active()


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
    undo(page, "Roll back")
    expect(control(page, "microphone.device")).to_have_value("default")


def test_each_setting_has_a_link_for_a_colleague(page: Page, open_page: OpenPage) -> None:
    page.get_by_label("Details of vad_threshold").click()
    link = page.get_by_role("link", name="Link to this setting")
    address = page.evaluate("location.href").partition("#")[0] + link.get_attribute("href")
    page.goto("about:blank")
    page.goto(address)
    expect(control(page, "vad_threshold")).to_be_focused()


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


def test_a_worker_shows_its_own_value_and_the_source(page: Page, ben: Fleet) -> None:
    ben.push("stt-worker", {"language": "fr"})
    expect(control(page, "language")).to_have_value("fr")
    row(page, "language").get_by_role("link", name="studio").click()
    expect(control(page, "language")).to_have_value("en")
    expect(row(page, "language")).to_contain_text("from environment: STT_LANGUAGE")


def test_a_search_also_finds_settings_of_other_services(page: Page) -> None:
    page.keyboard.press("/")
    page.keyboard.type("loudness")
    page.get_by_role("link", name="tts-worker/volume").click()
    expect(control(page, "volume")).to_be_focused()


def test_edits_are_shown_as_a_command(page: Page) -> None:
    control(page, "wake_words").fill("hey tars\nit's me")
    control(page, "cloud.key").fill("open-sesame")
    page.get_by_label("Reason").fill("party")
    page.get_by_text("CLI command").click()
    command = """tars-settings push stt-worker 'wake_words=["hey tars", "it'"'"'s me"]' cloud.key --reason party"""
    expect(page.get_by_role("form").locator("code")).to_have_text(command)
    expect(page.get_by_role("form")).to_contain_text('+wake_words[1] "it\'s me"')


def test_a_long_history_opens_without_losing_the_focus(page: Page, ben: Fleet) -> None:
    for rate in range(8001, 8053):
        ben.push("stt-worker", {"sample_rate": rate}, timeout_s=0)
    open_history(page)
    page.get_by_role("button", name="Show more").press("Enter")
    expect(page.locator(".log .entry").nth(50).locator("a").first).to_be_focused()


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


def test_a_value_that_a_worker_overrides_is_marked(page: Page, ben: Fleet) -> None:
    ben.push("stt-worker", {"language": "fr"})
    expect(row(page, "language")).to_contain_text("studio en · environment")


def test_a_default_that_a_worker_replaces_is_marked(page: Page, ben: Fleet) -> None:
    ben.push("stt-worker", {}, unset=["language"])
    expect(row(page, "language")).to_contain_text("studio en · environment")
    expect(row(page, "language")).to_contain_text("Set locally on 1 of 3 workers")


def test_a_worker_with_a_value_of_its_own_is_marked(page: Page, ben: Fleet) -> None:
    ben.push("stt-worker@kitchen", {"model": "tiny"})
    expect(row(page, "model")).to_contain_text("kitchen tiny")
    row(page, "model").get_by_role("link", name="kitchen").click()
    expect(control(page, "model")).to_have_value("tiny")
    expect(control(page, "model")).to_be_focused()


def test_a_setting_is_reset_to_the_value_for_all_services(page: Page, ben: Fleet) -> None:
    ben.push("_all", {"language": "de"})
    ben.push("stt-worker", {"language": "fr"})
    row(page, "language").get_by_text("Reset to de").click()
    expect(control(page, "language")).to_have_value("de")


def test_a_push_to_one_worker_leaves_the_others_alone(page: Page, workers: dict[str, WorkerProcess]) -> None:
    page.get_by_label("Workers to change").select_option("stt-worker@kitchen")
    expect(page.get_by_label("Health")).to_contain_text(re.compile(r"^1 healthy\s*kitchen"))
    page.get_by_label("Advanced").check()
    control(page, "beam_size").fill("8")
    push(page)
    expect(page.get_by_role("status")).to_contain_text("1 of 1 worker applied it")
    assert [workers[room].state.settings["beam_size"] for room in ("hallway", "kitchen", "studio")] == [5, 8, 5]


def test_a_push_to_a_group_changes_its_workers(page: Page, workers: dict[str, WorkerProcess]) -> None:
    page.get_by_label("Workers to change").select_option("stt-worker@rev-b")
    expect(page.get_by_label("Health")).to_contain_text(re.compile(r"^1 healthy\s*studio.*rev-b"))
    control(page, "microphone.device").fill("usb")
    push(page)
    expect(page.get_by_role("status")).to_contain_text("1 of 1 worker applied it")
    assert [workers[room].state.settings["microphone"]["device"] for room in ("kitchen", "studio")] == [
        "default",
        "usb",
    ]
    page.get_by_label("Workers to change").select_option("stt-worker")
    expect(row(page, "microphone.device")).to_contain_text("rev-b usb")
    expect(page.locator("optgroup[label='With overrides']")).to_contain_text("Group rev-b")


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


def test_on_a_phone_the_list_of_changes_does_not_cover_the_edited_field(open_page: OpenPage, address: str) -> None:
    page = open_page(address, viewport={"width": 390, "height": 700})
    assert control(page, "vad_threshold").evaluate("it => getComputedStyle(it).fontSize") == "16px", "iOS would zoom"
    control(page, "vad_threshold").fill("0.7")
    control(page, "microphone.gain").fill("5")
    form = page.get_by_role("form")
    expect(form).to_contain_text("must be at most 4")
    field_box, form_box = control(page, "microphone.gain").bounding_box(), form.bounding_box()
    assert field_box
    assert form_box
    assert field_box["y"] + field_box["height"] < form_box["y"]


@pytest.mark.parametrize("scheme", ["light", "dark"])
@pytest.mark.parametrize("width", [390, 1280])
def test_the_page_is_accessible(open_page: OpenPage, address: str, scheme: str, width: int) -> None:
    axe = pytest.importorskip("axe_playwright_python.sync_playwright").Axe()
    page = open_page(address, viewport={"width": width, "height": 800}, color_scheme=scheme)
    control(page, "vad_threshold").fill("0.7")
    control(page, "microphone.gain").fill("5")
    expect(page.get_by_role("form")).to_contain_text("must be at most 4")
    assert axe.run(page).response["violations"] == []
    assert page.evaluate("document.scrollingElement.scrollWidth") == width, "there is nothing beside the page"


def test_on_a_phone_a_link_leads_from_another_view_to_its_setting(
    open_page: OpenPage, address: str, ben: Fleet
) -> None:
    page = open_page(address, viewport={"width": 390, "height": 700})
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


def test_pushed_changes_are_forgotten_also_if_the_user_leaves_at_once(page: Page) -> None:
    page.get_by_role("link", name="All services").first.click()
    expect(page.get_by_role("heading", level=1)).to_have_text("All services")
    page.evaluate("location.hash = '_all/humor'")
    expect(control(page, "humor")).to_be_focused()
    # No later state of this place arrives.
    page.evaluate("""async () => {
      const { model } = await import("./model.js");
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
    assert ben.values("router")["humor"] == 60
    expect(page.get_by_label("Other changes")).to_contain_text("stt-worker: 1 change")
    page.get_by_label("Other changes").get_by_role("link").click()
    expect(control(page, "vad_threshold")).to_have_value("0.8")
    push(page)
    expect(page.get_by_label("Other changes")).to_have_count(0)


def test_a_secret_is_sent_only_when_it_is_revealed(page: Page, address: str, ben: Fleet) -> None:
    ben.push("stt-worker", {"cloud": {"key": "open-sesame", "region": "us"}}, reason="new key")
    expect(row(page, "cloud.key")).to_contain_text("new key")
    with request(address, "/api/state?scope=stt-worker") as response:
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
    control(page, "cloud.key").fill("open-sesame\n")
    push(page)
    expect(page.get_by_role("status")).to_contain_text("3 of 3 workers applied it")
    assert workers["hallway"].state.settings["cloud"]["key"].get_secret_value() == "open-sesame"


def request(address: str, path: str, body: object = None, **headers: str) -> HTTPResponse:
    base, token = address.split("/#token=")
    data = None if body is None else json.dumps(body).encode()
    return urllib.request.urlopen(
        urllib.request.Request(base + path, data, headers={"Authorization": f"Bearer {token}"} | headers)
    )


def test_a_push_is_refused_if_another_one_was_faster(address: str, ben: Fleet) -> None:
    epoch = ben.push("stt-worker", {"beam_size": 6}).epoch
    push = {"scope": "stt-worker", "texts": {"beam_size": "7"}, "unset": [], "reason": "", "for_s": 0}
    with pytest.raises(HTTPError, match="409") as caught:
        request(address, "/api/push", push | {"expect_epoch": epoch - 1})
    assert f"is {epoch}, not {epoch - 1}" in json.load(caught.value)["error"]
    assert ben.values("stt-worker")["beam_size"] == 6


@pytest.mark.parametrize(
    "headers",
    [
        {"Host": "attacker.example"},
        {"Host": "127.0.0.1.attacker.example:80"},
        {"Origin": "https://attacker.example"},
        {"Origin": "http://127.0.0.1:1"},
        {"Origin": "null"},
        {"Authorization": ""},
        {"Authorization": "Bearer \xe9"},
    ],
    ids=str,
)
def test_requests_from_elsewhere_are_rejected(address: str, headers: dict[str, str]) -> None:
    with pytest.raises(HTTPError, match="403"):
        request(address, "/api/state", **headers)


def test_without_the_token_the_page_says_where_to_find_it(browser: Browser, address: str) -> None:
    page = browser.new_page()
    page.goto(address.split("#")[0])
    expect(page.get_by_role("alert")).to_have_text("Open the URL shown in the terminal. It contains the access token.")
    page.close()


def test_a_page_notices_a_silent_server_and_its_end(open_page: OpenPage, ui_command: Command) -> None:
    with ui_command() as (process, address):
        page = open_page(address)
        page.clock.install()
        page.reload()
        control(page, "microphone.gain").focus()  # This scrolls to the end.
        process.send_signal(signal.SIGSTOP)
        wait_until(lambda: page.clock.run_for(2_000) or page.get_by_role("alert").count())
        expect(page.get_by_role("alert")).to_contain_text("Cannot reach the server")
        process.send_signal(signal.SIGCONT)
        wait_until(lambda: page.clock.run_for(2_000) or not page.get_by_role("alert").count())
        process.send_signal(signal.SIGINT)
        assert process.wait(10) == 0
        expect(page.get_by_role("alert")).to_contain_text("Run `tars-settings ui` again")
        expect(page.get_by_role("alert")).to_be_in_viewport()
