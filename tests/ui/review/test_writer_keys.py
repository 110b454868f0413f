"""The page in a fleet whose operators have writer keys of their own."""

from collections.abc import Iterator

import pytest
from playwright.sync_api import Page, expect

from tars_settings import Fleet
from tests.support.brokers import Mosquitto
from tests.support.fleets import BrokerFleet, WorkerProcess
from tests.ui.actions import control, open_history, push, push_button, row, undo


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[BrokerFleet]:
    with Mosquitto() as broker:
        yield BrokerFleet(broker, tmp_path_factory.mktemp("fleet"), writers=2)


@pytest.fixture(scope="module")
def ben(fleet: BrokerFleet, workers: object) -> Iterator[Fleet]:
    with fleet.operator("desk", writer=2) as ben:
        yield ben


def test_a_refusal_ends_when_the_key_gets_its_grant(
    page: Page, fleet: BrokerFleet, ann: Fleet, workers: dict[str, WorkerProcess]
) -> None:
    fleet.grant(1, "tts-worker")
    ann.refresh()
    control(page, "microphone.gain").fill("2")
    expect(row(page, "microphone.gain")).to_contain_text("ops-1 may not set")
    expect(push_button(page)).to_be_disabled()
    fleet.grant(1, "*")
    expect(push_button(page)).to_be_enabled()
    push(page)
    expect(page.get_by_role("status")).to_have_text("3 of 3 workers applied it")
    assert workers["kitchen"].state.settings["microphone"]["gain"] == 2


def test_the_pushes_of_a_colleague_are_named_kept_and_rolled_back(
    page: Page, ben: Fleet, workers: dict[str, WorkerProcess]
) -> None:
    def read_worker() -> tuple[float, str]:
        settings = workers["kitchen"].state.settings
        return settings["vad_threshold"], settings["model"]

    control(page, "vad_threshold").fill("0.9")
    theirs = ben.push("stt-worker", {"vad_threshold": 0.3, "model": "tiny"}, by="ben")
    expect(row(page, "vad_threshold")).to_contain_text("ben (ops-2) changed this to 0.3 while you were editing")
    expect(push_button(page)).to_be_disabled()
    page.get_by_role("button", name="Keep mine").click()
    push(page)
    expect(page.get_by_role("status")).to_have_text("3 of 3 workers applied it")
    assert read_worker() == (0.9, "tiny")

    open_history(page)
    entries = page.locator(".log .entry")
    expect(entries.nth(0)).to_contain_text("ann (ops-1)")
    expect(entries.nth(1)).to_contain_text("ben (ops-2)")
    undo(page, f"Roll back revision {theirs.epoch} of stt-worker")
    expect(page.get_by_role("status")).to_contain_text("3 of 3 workers applied it")
    assert read_worker() == (0.9, "small")
    ben.refresh()
    newest = ben.history("stt-worker")[:3]
    assert [(entry.by, entry.writer) for entry in newest] == [("ann", "ops-1"), ("ann", "ops-1"), ("ben", "ops-2")]
