"""The overview and the navigation in a browser."""

import re
from collections.abc import Iterator
from pathlib import Path

import pytest
from playwright.sync_api import Page, expect

from tars_settings.ui import create_app
from tests.support.brokers import Mosquitto
from tests.support.fleets import BrokerFleet, WorkerProcess
from tests.support.pods import pod_fleet
from tests.support.web import serve_app
from tests.ui.actions import (
    assert_accessible,
)
from tests.ui.fleets import Crowd, incident
from tests.ui.robot import TtsSettings

MARKUP = "<img src=x id=injected>"


@pytest.fixture
def crowd() -> Iterator[Crowd]:
    with incident() as crowd:
        yield crowd


@pytest.fixture
def address(crowd: Crowd) -> Iterator[str]:
    with serve_app(create_app(crowd.fleet, lambda _: "ann")) as address:
        yield address


@pytest.fixture
def page(address: str, tab: Page) -> Page:
    tab.goto(address)
    return tab


def test_the_cause_is_rolled_back_from_the_alarm_despite_a_later_push(page: Page, crowd: Crowd) -> None:
    crowd.push("gateway@porto", {"batch_size": 10}, reason="Relieve the disks")
    crowd.report()
    health = page.get_by_label("Health")
    expect(health).to_contain_text("All 25 workers in gateway@porto: disk: almost full")
    expect(health.locator(".entry")).to_contain_text(["batch_size", "compress", "log_level"])
    porto = page.get_by_role("row").nth(1)
    expect(porto.get_by_role("cell")).to_contain_text(["25 with problems", "TRACE", "10", "30"])
    expect(page.locator("table .mark")).to_have_count(200)
    cause = health.locator(".entry").filter(has_text="TRACE")
    expect(cause).to_be_in_viewport()
    cause.get_by_role("button", name="Roll back").click()
    page.get_by_label("Rollback", exact=True).get_by_role("button", name="Roll back").click()
    expect(page.get_by_role("columnheader", name="log_level")).to_have_count(0)
    crowd.fleet.settle()
    assert (crowd.leaders["porto"].current.log_level, crowd.leaders["porto"].current.batch_size) == ("INFO", 10)


def test_the_changes_of_an_alarm_end_with_a_link_to_the_history_of_its_workers(page: Page) -> None:
    page.get_by_label("Health").get_by_role("link", name="see the history").click()
    expect(page.locator(".log")).to_contain_text("Debugging a sensor")
    expect(page.locator(".log")).not_to_contain_text("Satellite link")


def test_the_alarm_of_one_worker_starts_with_its_name(page: Page, crowd: Crowd) -> None:
    crowd.report("oslo-3", problems=("fan: stuck",))
    expect(page.locator(".alarm > ul > li").last).to_contain_text(re.compile("^gateway@oslo-3: fan: stuck"))


def test_a_group_is_tinted_by_its_share_of_unhealthy_workers(page: Page, crowd: Crowd) -> None:
    crowd.report("oslo-3", problems=("fan: stuck",))
    for group, quarters in ("oslo", "1"), ("porto", "4"):
        expect(page.get_by_role("row").filter(has_text=group)).to_have_attribute("data-unhealthy-quarters", quarters)
    expect(page.locator("[data-unhealthy-quarters]")).to_have_count(2)


def test_the_navigation_marks_problems_as_the_tables_do(page: Page) -> None:
    number = page.get_by_role("navigation").locator(".error")
    expect(number).to_have_text("25")
    expect(number.locator(".mark.problem")).to_be_visible()


def test_a_description_moves_to_its_own_line_before_it_is_cut(page: Page, crowd: Crowd) -> None:
    crowd.push("gateway@turin", {"poll_s": 5}, for_s=600)
    crowd.report()
    page.get_by_role("navigation").get_by_role("link", name="gateway").click()
    expect(page.locator(".trials .card")).to_contain_text("temporarily set poll_s")
    assert page.locator(".description").evaluate("(it) => it.scrollWidth <= it.clientWidth")
    assert_accessible(page)


def test_a_large_push_is_shortened_in_the_recent_changes(page: Page, crowd: Crowd) -> None:
    crowd.push("gateway@oslo", {"batch_size": 1, "compress": True, "log_level": "DEBUG", "poll_s": 2})
    latest = page.get_by_label("Recent changes").locator(".entry").first
    expect(latest).to_contain_text("and 2 more changes")
    expect(latest.get_by_role("listitem")).to_have_count(2)
    latest.get_by_role("link", name="and 2 more changes").click()
    expect(page.locator(".log .entry").first.get_by_role("listitem")).to_have_count(4)


def test_counts_marks_and_search_results_lead_to_workers_and_settings(page: Page) -> None:
    page.get_by_role("link", name="25 with problems").click()
    expect(page.get_by_label("Workers", exact=True)).to_contain_text("disk: almost full")
    page.reload()
    expect(page.get_by_label("Workers", exact=True).get_by_role("listitem")).to_have_count(25)
    page.get_by_label("Search the fleet").fill("trace")
    expect(page.get_by_label("Overrides")).to_contain_text("gateway@porto/log_level")
    page.keyboard.press("Enter")
    expect(page.get_by_label("log_level", exact=True)).to_be_focused()
    page.go_back()
    expect(page.get_by_label("Search the fleet")).to_have_value("trace")
    page.get_by_role("link", name="Overview").click()
    expect(page.get_by_label("Search the fleet")).to_have_value("")
    page.get_by_title("oslo-0: healthy").click()
    expect(page.get_by_label("Workers to change")).to_have_value("gateway@oslo-0")
    expect(page.get_by_label("Health")).not_to_contain_text("disk")


def test_pushed_and_reported_text_stays_text(page: Page, crowd: Crowd) -> None:
    crowd.push("gateway@oslo", {"upload_url": MARKUP}, reason=MARKUP)
    crowd.leaders["oslo"].set_problem("disk", MARKUP)
    crowd.report()
    for part in page.get_by_label("Health"), page.get_by_role("table"), page.get_by_label("Recent changes"):
        expect(part).to_contain_text(MARKUP)
    expect(page.locator("#injected")).to_have_count(0)
    page.get_by_label("Search the fleet").fill("injected")
    expect(page.get_by_label("Overrides")).to_contain_text(MARKUP)
    expect(page.locator("#injected")).to_have_count(0)
    assert_accessible(page)


def test_a_phone_reaches_every_service_and_the_history(page: Page, crowd: Crowd) -> None:
    page.set_viewport_size({"width": 360, "height": 700})
    for number in range(12):
        crowd.push(f"service-{number}", {"volume": 1})
    navigation, title = page.get_by_role("navigation"), page.get_by_role("heading", level=1)
    navigation.get_by_role("button", name="Services").click()
    navigation.get_by_role("link", name="service-9").click()
    expect(title).to_have_text("service-9")
    expect(navigation.get_by_role("link", name="service-9")).to_be_hidden()
    for name in "History", "Overview":
        expect(navigation.get_by_role("link", name=name)).to_be_in_viewport(ratio=1)
        navigation.get_by_role("link", name=name).click()
        expect(title).to_have_text(name)
    assert page.evaluate("document.scrollingElement.scrollWidth") == 360


def test_no_health_is_shown_while_the_server_is_unreachable(page: Page) -> None:
    expect(page.get_by_text("175 healthy")).to_be_visible()
    page.route("**/api/state*", lambda route: route.abort())
    page.evaluate("dispatchEvent(new Event('refresh'))")
    expect(page.get_by_text("The status of the workers is unknown.")).to_be_visible()
    expect(page.get_by_text("healthy")).to_have_count(0)


@pytest.mark.usefixtures("short_waits")
def test_no_health_is_shown_while_the_broker_is_unreachable(tab: Page, tmp_path: Path) -> None:
    page = tab
    with Mosquitto() as broker:
        fleet = BrokerFleet(broker, tmp_path)
        worker = WorkerProcess(fleet, TtsSettings, fleet.environment())
        with fleet.operator() as ann, serve_app(create_app(ann, lambda _: "ann")) as url:
            page.goto(url)
            expect(page.get_by_text("1 healthy")).to_be_visible()
            broker.stop()
            expect(page.get_by_label("Fleet problems")).to_contain_text("Lost the connection to the broker")
            expect(page.get_by_text("healthy")).to_have_count(0)
            expect(page.locator(".mark")).to_have_count(0)
            broker.start()
            expect(page.get_by_text("1 healthy")).to_be_visible()
        worker.kill()


def test_a_placeholder_reads_as_a_deployment_with_no_pod_online(tab: Page) -> None:
    with pod_fleet() as pods, serve_app(create_app(pods.fleet, lambda _: "ann")) as address:
        pods.start("a")
        pods.kill("a")
        tab.goto(address)
        expect(tab.get_by_label("Health")).to_contain_text("app@web (no pod online): its last pods have crashed")
        expect(tab.locator("body")).not_to_contain_text("~0")
        tab.get_by_label("Health").get_by_role("link", name="no pod online").click()
        expect(tab.get_by_role("main")).to_contain_text("app@web has no pod online")
        expect(tab.locator("body")).not_to_contain_text("~0")
        tab.goto("about:blank")
