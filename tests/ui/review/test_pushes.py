"""Pushes from the page, and the workers' answers to them."""

import os
import re
import signal
import threading
from collections.abc import Callable, Iterator
from functools import partial

import msgspec
import pytest
from playwright.sync_api import Page, expect

from tars_settings import BrokerError, Fleet, PushResult, WorkerKey
from tars_settings.ui.responses import describe_result
from tests.support.fleets import BrokerFleet, WorkerProcess
from tests.support.runtimes import change_runtime
from tests.ui.actions import (
    control,
    open_history,
    push,
    push_button,
    row,
    undo,
)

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
    ben.refresh()
    assert ben.last_epoch("stt-worker") == epoch
    anyway.click()
    expect(page.get_by_role("status")).to_contain_text("0 of 3 workers applied it")
    undo(page, "Roll back")
    control(page, "vad_threshold").fill("7")
    expect(row(page, "vad_threshold")).to_contain_text("must be at most 1")
    expect(push_button(page)).to_be_disabled()
    anyway.click()
    expect(row(page, "vad_threshold")).to_contain_text("3 workers reject it")
    undo(page, "Roll back")
    expect(row(page, "vad_threshold")).not_to_contain_text("reject")  # Later tests share this fleet.


def test_a_refusal_is_shown_beside_its_setting_and_can_be_undone(page: Page, fleet: BrokerFleet) -> None:
    with fleet.operator() as operator:
        epoch = operator.push("stt-worker", {"wake_words": ["hey tars", "yo"]}, force=True).epoch
    chip = row(page, "wake_words").locator(".chip")
    expect(chip).to_contain_text('3 workers reject it and keep ["hey tars"]')
    expect(page.get_by_text("so short")).to_have_count(1)
    page.get_by_label("Details of wake_words").click()
    expect(chip).to_contain_text("so short")
    open_history(page)
    undo(page, f"Roll back revision {epoch} ")
    page.go_back()
    expect(row(page, "wake_words")).not_to_contain_text("reject")
    expect(control(page, "wake_words")).to_have_value("hey tars")


@pytest.mark.parametrize(
    ("answer", "title", "note"),
    [
        ({"hidden": [HALLWAY]}, "0 of 1 worker applied it", "hallway sets silence locally"),
        ({"unknown": [HALLWAY]}, "0 of 1 worker applied it", "hallway has no setting silence"),
        ({"restart": [HALLWAY]}, "2 of 2 workers applied it, 1 pending a restart", ""),
        ({"restart": [HALLWAY, STUDIO]}, "2 of 2 workers applied it, 2 pending a restart", ""),
        ({"waiting": ["stt-worker@attic"]}, "2 of 3 workers applied it", "attic has not acknowledged yet"),
        (
            {"conflicts": ["ops-2"]},
            "2 of 2 workers applied it",
            "ops-2 pushed concurrently. Check which values took effect",
        ),
        ({"offline": ["stt-worker@attic"]}, "no worker is online", ""),
    ],
    ids=lambda value: next(iter(value)) if isinstance(value, dict) else "",
)
def test_each_answer_to_a_push_is_explained(
    page: Page, ann: Fleet, answer: dict[str, object], title: str, note: str
) -> None:
    applied = [] if answer.keys() & {"hidden", "unknown", "offline"} else ["stt-worker@hallway", "stt-worker@studio"]
    result = msgspec.json.encode(
        describe_result(ann.snapshot(), PushResult("stt-worker", 999, is_stored=True, **{"applied": applied, **answer}))
    )
    page.route("**/api/push", lambda route: route.fulfill(body=result + b"\n"), times=1)
    control(page, "silence").fill("7")
    push(page)
    expect(page.get_by_role("status")).to_have_text(title)
    expect(page.get_by_label("Last push")).to_contain_text(note)


def test_an_error_replaces_the_answers_to_a_push(page: Page, ann: Fleet, monkeypatch: pytest.MonkeyPatch) -> None:
    def lose_broker(*_: object, on_progress: Callable[[PushResult], object], **__: object) -> None:
        on_progress(PushResult("stt-worker", 99, is_stored=False, waiting=("stt-worker@hallway",)))
        is_shown.wait()
        raise BrokerError("revision 99 may be in effect", "To roll back, run `tars-settings rollback stt-worker 99`")

    is_shown = threading.Event()
    monkeypatch.setattr(ann, "push", lose_broker)
    control(page, "silence").fill("7")
    push(page)
    try:
        expect(page.get_by_label("Acknowledgements")).to_be_visible()
    finally:
        is_shown.set()
    expect(page.get_by_label("Last push")).to_have_text("Revision 99 has a problemrevision 99 may be in effectClose")
    expect(page.get_by_role("form")).to_contain_text("→ 7s")


def test_the_result_goes_when_the_next_edit_begins(page: Page) -> None:
    control(page, "silence").fill("11")
    push(page)
    result = page.get_by_label("Last push")
    expect(result.get_by_role("button", name="Close")).to_be_visible()
    control(page, "silence").fill("12")
    expect(page.get_by_role("form")).to_contain_text("11s → 12s")
    expect(result).to_have_count(0)


@pytest.mark.parametrize(
    "later", [{"is_stored": False}, {"waiting": ("stt-worker@hallway",)}], ids=["broker", "worker"]
)
def test_a_finished_push_stays_finished(
    page: Page, ann: Fleet, ben: Fleet, monkeypatch: pytest.MonkeyPatch, later: dict[str, object]
) -> None:
    def follow_push(scope: str, epoch: int) -> PushResult:
        return PushResult(scope, epoch, **{"is_stored": True, **later})

    monkeypatch.setattr(ann, "follow_push", follow_push)
    seconds = 20 + ben.last_epoch("stt-worker") % 30
    control(page, "silence").fill(str(seconds))
    with page.expect_response(re.compile("api/state.*push=")):
        push(page)
    ben.push("stt-worker", {"silence": "PT3S"})
    expect(control(page, "silence")).to_have_value("3s")
    assert page.get_by_label("Last push").get_by_role("heading").inner_text() == "3 of 3 workers applied it"


@pytest.fixture
def silent_hallway(page: Page, ann: Fleet, workers: dict[str, WorkerProcess]) -> Iterator[None]:
    """Stops a worker. The page's server does not wait long for its verdict on a value."""
    change_runtime(ann, query_timeout_s=0.1, preflight_timeout_s=0.1)
    os.kill(workers["hallway"].pid, signal.SIGSTOP)
    yield
    os.kill(workers["hallway"].pid, signal.SIGCONT)
    change_runtime(ann, query_timeout_s=30.0, preflight_timeout_s=30.0)


@pytest.mark.usefixtures("silent_hallway")
def test_the_next_push_does_not_wait_for_a_silent_worker(
    page: Page, ann: Fleet, workers: dict[str, WorkerProcess], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(ann, "push", partial(ann.push, timeout_s=3600))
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


@pytest.mark.usefixtures("silent_hallway")
def test_the_answer_of_a_late_worker_replaces_that_it_has_not_answered(
    page: Page, ann: Fleet, workers: dict[str, WorkerProcess], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(ann, "push", partial(ann.push, timeout_s=0))
    control(page, "silence").fill("6.5")
    push(page)
    result = page.get_by_label("Last push")
    expect(result.get_by_role("button", name="Close")).to_be_visible()
    expect(result).to_contain_text("hallway has not acknowledged yet")
    os.kill(workers["hallway"].pid, signal.SIGCONT)
    expect(page.get_by_role("status")).to_have_text("3 of 3 workers applied it")
    expect(result).not_to_contain_text("has not acknowledged")
    page.keyboard.press("Escape")
    expect(result).to_have_count(0)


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
    expect(row(page, "microphone.device")).to_contain_text("rev-b keeps usb (1 worker)")
    expect(page.locator("optgroup[label='With overrides']")).to_contain_text("Group rev-b")
