"""The History page and the rollout cards."""

import re
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
from playwright.sync_api import Page, expect
from pydantic import BaseModel, SecretStr

from tars_settings import Live, Settings
from tars_settings.fleet.changes import Changes
from tars_settings.fleet.rollout.request import RolloutRequest
from tars_settings.testing import InMemoryFleet
from tars_settings.ui import create_app
from tars_settings.ui.views.page_state import describe_page
from tests.support.command_line import Person
from tests.support.rollouts import make_canaries
from tests.support.waiting import wait_until
from tests.support.web import serve_app
from tests.ui.actions import (
    assert_accessible,
    set_screen,
)

MARKUP = "<img src=x><b>bold</b>"


class Tool(BaseModel):
    name: str
    enabled: bool
    timeout_s: int


class App(Settings, service="app"):
    log_level: str = "INFO"
    limit: int = 1
    token: SecretStr = SecretStr("")
    tools: list[Tool] = []
    quotas: dict[str, int] = {"a": 1, "b": 2}


@pytest.fixture
def apps(tars_fleet: InMemoryFleet) -> list[Live[App]]:
    hosts = {"kitchen": ["porto"], "hall": ["berlin"], "attic": []}
    return [tars_fleet.join(App, instance=name, groups=groups) for name, groups in hosts.items()]


@pytest.fixture
def address(tars_fleet: InMemoryFleet, apps: object) -> Iterator[str]:
    app = create_app(tars_fleet, lambda _: "ann")
    with serve_app(app) as address:
        yield address
    app.state.rollouts.close()


@pytest.fixture
def page(address: str, tab: Page) -> Page:
    return tab


def start_rollout(page: Page, address: str, **changes: object) -> None:
    body = {"scope": "app", "values": {"limit": 9}, "canary": ["porto", "berlin"]} | changes
    assert page.request.post(f"{address}/api/rollout", data=body).ok


def assert_accessible_on_two_screens(page: Page) -> None:
    for width, scheme in ((1280, "light"), (390, "dark")):
        set_screen(page, width, scheme)
        assert_accessible(page)


def test_a_history_lists_every_push_that_affects_its_workers(
    page: Page, address: str, tars_fleet: InMemoryFleet
) -> None:
    tars_fleet.push("_all", {"limit": 2})
    tars_fleet.push("app@porto", {"log_level": "TRACE"}, reason="hunting-a-bug", for_s=5400)
    page.goto(f"{address}/#app")
    page.get_by_role("link", name="History of").click()
    entries = page.locator(".log .entry")
    for text in ("app@porto", "TRACE", "hunting-a-bug", "for 1h30m"):
        expect(entries.first).to_contain_text(text)
    expect(entries.last).to_contain_text("All services")
    page.get_by_label("Group or worker").select_option("hall")
    expect(entries).to_have_count(1)
    page.get_by_label("Group or worker").select_option("kitchen")
    page.get_by_label("Search changes").fill("trace")
    page.reload()
    expect(page.get_by_label("Group or worker")).to_have_value("app@kitchen")
    expect(entries).to_have_text([re.compile("hunting-a-bug")])


def test_an_entry_shows_every_change_inside_a_list(page: Page, address: str, tars_fleet: InMemoryFleet) -> None:
    def tools(first: int, door: bool, last: int) -> list[dict[str, object]]:
        rows = [("weather", True, first), ("unlock_door", door, 5), ("lights", True, 5), ("mail", False, last)]
        return [dict(zip(Tool.model_fields, row, strict=True)) for row in rows]

    tars_fleet.push("app", {"tools": tools(5, False, 5)})
    tars_fleet.push("app", {"tools": tools(8, True, 9)}, reason="timeouts")
    page.goto(f"{address}/#_changes/timeouts/2999-01-31")
    expect(page.locator(".log .diff > li > div")).to_have_text(
        ["tools[weather].timeout_s 5 → 8", "tools[unlock_door].enabled false → true", "tools[mail].timeout_s 5 → 9"]
    )


def test_a_rollback_keeps_its_entry_in_view(
    page: Page, address: str, tars_fleet: InMemoryFleet, apps: list[Live[App]]
) -> None:
    tars_fleet.push("app", {"log_level": MARKUP}, reason=MARKUP)
    for limit in range(2, 22):
        tars_fleet.push("app", {"limit": limit})
    page.goto(f"{address}/#_changes")
    entry = page.locator(".log .entry").last
    entry.get_by_role("button", name="Roll back").click()
    page.get_by_label("Rollback", exact=True).get_by_role("button", name="Roll back").click()
    expect(page.get_by_label("Last push")).to_contain_text("3 of 3 workers applied it")
    expect(page.locator(".log .entry").first).to_contain_text("Rollback of revision 1")
    expect(entry.get_by_role("button")).to_have_count(0)
    expect(entry).to_be_in_viewport()
    expect(entry).to_contain_text(f": {MARKUP}")
    expect(page.locator("main :is(img, b)")).to_have_count(0)
    expect(page.locator(".log")).not_to_contain_text("take back")
    assert {app.current.log_level for app in apps} == {"INFO"}
    assert_accessible_on_two_screens(page)


def test_a_rollout_is_watched_and_stopped(
    page: Page, address: str, apps: list[Live[App]], tars_fleet: InMemoryFleet, monkeypatch: pytest.MonkeyPatch
) -> None:
    start_rollout(page, address, values={"limit": 9, "token": "sesame"}, reason=MARKUP)
    page.goto(f"{address}/#app")
    card = page.locator(".rollout")
    expect(card).to_contain_text("stage 1 of 3")
    expect(card).to_contain_text(MARKUP)
    expect(card.locator(".stages > li").first).to_contain_text("porto 1 of 1 worker")
    assert "sesame" not in page.content()
    assert_accessible_on_two_screens(page)
    # Without states from the server, only the timer can change the text.
    page.route("**/api/state*", lambda route: None)
    page.evaluate("dispatchEvent(new Event('refresh'))")
    for _ in range(2):
        expect(card.get_by_role("timer")).not_to_have_text(card.get_by_role("timer").inner_text())
    page.unroute_all(behavior="ignoreErrors")
    card.get_by_role("button", name="Stop and roll back").click()
    expect(page.locator(".rollout-failure")).to_contain_text("stopped by ann")
    wait_until(lambda: [app.current.limit for app in apps] == [1, 1, 1])
    expect(card).to_have_count(0)
    monkeypatch.setattr("tars_settings.ui.views.history.FAILED_SHOWN_S", -60)
    assert describe_page(tars_fleet, "app").rollouts == []
    page.goto(f"{address}/#_changes")
    expect(page.locator(".log .entry")).to_have_text([re.compile("Rollout aborted.*stopped by ann")])


def test_an_operator_who_returns_sees_why_a_rollout_was_aborted(
    page: Page, address: str, apps: list[Live[App]]
) -> None:
    start_rollout(page, address)
    wait_until(lambda: apps[0].current.limit == 9)
    apps[0].set_problem("disk", "almost full")
    page.goto(f"{address}/#app")
    expect(page.locator(".rollout-failure")).to_contain_text(
        re.compile("aborted app limit at .*kitchen.*disk: almost full")
    )
    assert_accessible_on_two_screens(page)
    start_rollout(page, address, values={"limit": 8}, canary=["berlin"], bake_s=0)
    wait_until(lambda: [app.current.limit for app in apps] == [8, 8, 8])
    expect(page.locator(".rollout, .rollout-failure")).to_have_count(0)
    page.goto(f"{address}/#_changes")
    expect(page.locator(".log .entry")).to_have_count(2)
    expect(page.locator(".log .entry").first.get_by_role("button", name="Roll back")).to_be_visible()


def test_a_stalled_rollout_promises_no_promotion(
    page: Page, address: str, tars_fleet: InMemoryFleet, monkeypatch: pytest.MonkeyPatch
) -> None:
    canaries = make_canaries(tars_fleet, RolloutRequest("app", Changes({"limit": 9}), ("porto",), 0))
    canaries.push(0)
    now = time.time
    monkeypatch.setattr(time, "time", lambda: now() + 120)
    page.goto(f"{address}/#app")
    card = page.locator(".rollout")
    expect(card).to_contain_text("Nothing is promoted unless it resumes")
    expect(card).not_to_contain_text("stay healthy")
    expect(card.get_by_role("timer")).to_have_count(0)
    assert [value.is_canary for value in describe_page(tars_fleet, "app").temporary] == [True]
    card.get_by_role("button", name="Stop and roll back").click()
    expect(page.locator(".rollout-failure")).to_contain_text("stopped by ann")


def test_a_read_only_user_gets_no_buttons_that_push(page: Page, address: str, tars_fleet: InMemoryFleet) -> None:
    tars_fleet.push("app", {"log_level": "DEBUG"})
    start_rollout(page, address)
    app = create_app(tars_fleet, lambda request: "eva" if request.method == "GET" else "")
    with serve_app(app) as guest_address:
        for route, text in (("/#app", "stage 1 of 3"), ("/#_changes", "revision 1")):
            page.goto(guest_address + route)
            expect(page.get_by_role("main")).to_contain_text(text)
            expect(page.get_by_role("button", name="roll back")).to_have_count(0)


def test_two_bad_pushes_are_rolled_back_in_turn(
    page: Page, address: str, tars_fleet: InMemoryFleet, apps: list[Live[App]]
) -> None:
    first = tars_fleet.push("app@porto", {"log_level": "bad1"}).epoch
    second = tars_fleet.push("app@porto", {"log_level": "bad2"}).epoch
    apps[0].set_problem("disk", "almost full")
    page.goto(address)
    result = page.get_by_label("Last push")
    # The alarm does not list a value that a rollback has restored, but the recent changes do.
    for epoch, region in (second, page.get_by_label("Health")), (first, page.get_by_role("main")):
        region.get_by_role("button", name=f"Roll back revision {epoch} of app@porto").click()
        confirm = page.get_by_label("Rollback", exact=True).get_by_role("button", name="Roll back")
        expect(confirm).to_be_visible()
        expect(result).to_have_count(0)
        confirm.click()
        expect(result).to_contain_text(f"Rollback of revision {epoch} of app@porto: 1 of 1 worker applied it")
        expect(result.locator(".diff")).to_be_visible()
        expect(result.get_by_role("button")).to_have_text(["Close"])
    assert apps[0].current.log_level == "INFO"


def test_the_alarm_stops_the_rollout_of_a_canary_stage(
    page: Page, address: str, tars_fleet: InMemoryFleet, apps: list[Live[App]]
) -> None:
    make_canaries(tars_fleet, RolloutRequest("app", Changes({"limit": 9}), ("porto",), 600)).push(0)
    apps[0].set_problem("disk", "almost full")
    page.goto(address)
    buttons = page.get_by_label("Health").get_by_role("button")
    expect(buttons).to_have_text(["Stop and roll back"])
    buttons.click()
    expect(page.locator(".rollout-failure")).to_contain_text("stopped by ann")
    wait_until(lambda: apps[0].current.limit == 1)


def test_a_merged_dict_is_not_said_to_come_from_the_environment(
    page: Page, address: str, tars_fleet: InMemoryFleet, monkeypatch: pytest.MonkeyPatch
) -> None:
    class Own(App, service="app", env_prefix="OWN_"):
        pass

    monkeypatch.setenv("OWN_QUOTAS", '{"a": 9}')
    live = tars_fleet.join(Own, instance="own")
    tars_fleet.push("app", {"quotas.c": 3})
    assert (live.current.quotas["a"], live.current.quotas["c"]) == (9, 3)
    page.goto(f"{address}/#app")
    expect(page.locator("#chips-quotas")).to_contain_text("entries in its environment, resulting in {")
    assert "as\N{NO-BREAK SPACE}ann" in page.locator(".brand").inner_text()


def test_a_rollback_is_confirmed_again_if_the_inherited_value_has_changed(
    page: Page, address: str, tars_fleet: InMemoryFleet, apps: list[Live[App]]
) -> None:
    tars_fleet.push("app@porto", {"limit": 2})
    page.goto(f"{address}/#_changes")
    page.get_by_role("button", name="Roll back revision 1 of app@porto").click()
    form = page.get_by_label("Rollback", exact=True)
    expect(form).to_contain_text("default")
    tars_fleet.push("app", {"limit": 999})
    form.get_by_role("button", name="Roll back").click()
    expect(page.get_by_label("Last push")).to_contain_text(re.compile("Nothing was changed.*since the preview"))
    assert apps[0].current.limit == 2
    expect(page.locator(".log")).to_contain_text("999")
    page.get_by_role("button", name="Roll back revision 1 of app@porto").click()
    expect(form).to_contain_text("999")
    form.get_by_role("button", name="Roll back").click()
    wait_until(lambda: apps[0].current.limit == 999)


def test_a_rollback_warns_of_an_invalid_value(
    page: Page, address: str, tars_fleet: InMemoryFleet, apps: list[Live[App]], tmp_path: Path
) -> None:
    tars_fleet.push("app", {"limit": "many"}, force=True)
    epoch = tars_fleet.push("app", {"limit": 80}).epoch
    assert "must be an integer" in Person("ann", tmp_path).type("rollback", "app", "--dry-run")
    page.goto(f"{address}/#_changes")
    page.get_by_role("button", name=f"Roll back revision {epoch} of app").click()
    form = page.get_by_label("Rollback", exact=True)
    expect(form).to_contain_text("must be an integer")
    expect(form.locator(".complete")).to_have_count(0)
