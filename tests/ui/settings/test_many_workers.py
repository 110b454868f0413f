"""The page of a fleet with 3,000 workers."""

import sys
from collections import Counter
from collections.abc import Callable, Iterator

import msgspec
import pytest
from playwright.sync_api import Page, expect

from tars_settings import join
from tars_settings.connection.address import BrokerAddress
from tars_settings.protocol.crypto import Cipher
from tars_settings.protocol.names import Topics
from tars_settings.protocol.status import encode_status
from tars_settings.testing import InMemoryFleet
from tars_settings.testing.broker import InMemoryConnection
from tars_settings.ui import create_app
from tars_settings.ui.api import streams
from tars_settings.ui.views.page_state import describe_page
from tests.support.runtimes import change_runtime
from tests.support.waiting import wait_until
from tests.support.web import serve_app
from tests.ui.actions import (
    control,
    push,
    push_button,
    row,
)
from tests.ui.robot import SttSettings, TtsSettings

NUMBER = 3000


@pytest.fixture(scope="module")
def workers() -> Iterator[InMemoryFleet]:
    """A fleet with one real worker in each of two services."""
    with InMemoryFleet() as fleet, join(SttSettings) as live, join(TtsSettings):
        change_runtime(fleet, query_timeout_s=0.2, preflight_timeout_s=0.2)  # The 3,000 workers never answer.
        live.wait_until_ready()
        wait_until(lambda: [worker.status.state for worker in fleet.workers()] == ["ready", "ready"])
        yield fleet


@pytest.fixture(scope="module")
def report(workers: InMemoryFleet) -> Callable[[], None]:
    """Lets 3,000 workers report what the real one has reported."""
    assert workers.config.broker
    assert workers.config.fleet_key
    topics = Topics(workers.config.prefix)
    cipher = Cipher(workers.config.fleet_key, topics)
    connection = InMemoryConnection(BrokerAddress.parse(workers.config.broker), "crowd")

    def publish() -> None:
        (status,) = (worker.status for worker in workers.workers("stt-worker") if worker.process == "test")
        for number in range(NUMBER):
            topic = topics.status("stt-worker", f"pi-{number}")
            connection.publish(topic, cipher.encrypt(topic, encode_status(status)))

    return publish


@pytest.fixture(scope="module")
def address(workers: InMemoryFleet, report: Callable[[], None]) -> Iterator[str]:
    report()
    wait_until(lambda: len(workers.workers("stt-worker")) == NUMBER + 1)
    with serve_app(create_app(workers, lambda _: "ann")) as address:
        yield address


def test_choosing_a_service_takes_few_calls_and_few_elements(workers: InMemoryFleet, page: Page) -> None:
    events = Counter()
    sys.setprofile(lambda _frame, event, _argument: events.update([event]))
    try:
        state = describe_page(workers, "stt-worker")
    finally:
        sys.setprofile(None)
    assert events["call"] < 60 * NUMBER
    assert len(msgspec.json.encode(state)) < 50_000
    assert page.locator("*").count() < 2_000


def test_a_push_is_followed_and_equal_problems_are_one_line(page: Page, report: Callable[[], None]) -> None:
    control(page, "wake_words").fill("yo")
    push(page)
    expect(page.get_by_label("Last push")).to_contain_text("test rejects wake_words")
    report()
    expect(page.get_by_role("status")).to_have_text("0 of 3,001 workers applied it")
    expect(row(page, "wake_words").locator(".chip")).to_contain_text(["3,001 workers reject it"])
    health = page.get_by_label("Health")
    expect(health.get_by_role("listitem")).to_have_count(1)
    expect(health).to_contain_text("3,001 workers (pi-0, pi-1, pi-10, and 2,998 more)")
    page.get_by_role("link", name="tts-worker").click()
    expect(page.get_by_role("heading", level=1)).to_have_text("tts-worker")
    expect(health.get_by_role("listitem")).to_have_count(0)
    page.get_by_role("link", name="Overview").click()
    health.get_by_role("link", name="wake_words").click()
    expect(control(page, "wake_words")).to_be_focused()


def test_workers_have_some_seconds_to_receive_a_push(
    page: Page, report: Callable[[], None], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("tars_settings.fleet.snapshot.health.GRACE_PERIOD_S", 3600)
    control(page, "vad_threshold").fill("0.7")
    push(page)
    expect(page.get_by_label("Last push")).to_contain_text("1 of 3,001 workers applied it")
    health = page.get_by_label("Health")
    expect(health).not_to_contain_text("has not received")
    monkeypatch.setattr("tars_settings.fleet.snapshot.health.GRACE_PERIOD_S", 0)
    monkeypatch.setattr(streams, "MAX_AGE_S", 0)
    expect(health).to_contain_text("3,000 workers (pi-0, pi-1, pi-10, and 2,997 more): has not received the latest")
    report()
    expect(page.get_by_role("status")).to_have_text("3,001 of 3,001 workers applied it")


def test_the_scope_bar_reaches_a_worker_that_its_menu_omits(page: Page) -> None:
    menu = page.get_by_label("Workers to change")
    expect(menu.locator("option[value='stt-worker@pi-299']")).to_have_count(0)
    control(page, "silence").fill("3")
    expect(push_button(page)).to_have_text("Push to 3,001 workers")
    page.get_by_label("Find a worker").fill("pi-299")
    expect(page.get_by_label("Matching workers")).to_contain_text("pi-2990")
    page.keyboard.press("Enter")
    expect(menu).to_have_value("stt-worker@pi-299")
    page.get_by_label("Find a worker").fill("2998")
    page.get_by_label("Matching workers").get_by_role("link").click()
    expect(menu).to_have_value("stt-worker@pi-2998")


def test_a_search_finds_one_of_many_workers(page: Page) -> None:
    page.get_by_role("link", name="Overview").click()
    rows = page.get_by_label("Workers", exact=True).get_by_role("listitem")
    page.get_by_label("Search the fleet").fill("pi-")
    expect(page.get_by_label("Workers", exact=True)).to_contain_text("30 of 3,000")
    page.get_by_label("Search the fleet").fill("pi-2999 ready")
    expect(rows).to_have_count(1)
    rows.get_by_role("link", name="pi-2999").click()
    expect(page.get_by_label("Workers to change")).to_have_value("stt-worker@pi-2999")
