"""The HTTP API and the page say that a worker has read a setting only at startup."""

from collections.abc import Iterator

import httpx
import pytest
from playwright.sync_api import Page, expect
from starlette.testclient import TestClient

from tars_settings.testing import InMemoryFleet
from tars_settings.ui import create_app
from tests.support.startup_reads import NOTE, App, start_workers
from tests.support.web import serve_app
from tests.ui.actions import control, push, row

FILE = "<b>audio.py"
"""Markup in the name of a file must stay text."""
PAGE_NOTE = NOTE.removeprefix("app@").replace("audio.py", FILE)


@pytest.fixture
def client(tars_fleet: InMemoryFleet) -> TestClient:
    start_workers(tars_fleet)
    return TestClient(create_app(tars_fleet, lambda _: "ann"))


@pytest.fixture
def address(tars_fleet: InMemoryFleet) -> Iterator[str]:
    start_workers(tars_fleet, file=FILE)
    app = create_app(tars_fleet, lambda _: "ann")
    with serve_app(app) as address:
        yield address
    app.state.rollouts.close()


def test_the_api_explains_each_setting_with_its_own_place(client: TestClient) -> None:
    settings = client.get("/api/explain", params={"scope": "app@kitchen"}).json()
    assert {setting["key"]: setting.get("startup_reads") for setting in settings} == {
        "rate": {"rate": "audio.py:9"},
        "gain": None,
        "port": {"port": "audio.py:10"},
        "db.url": None,
        "db.pool": {"db.pool": "audio.py:11"},
    }


def test_a_push_over_the_api_has_the_note_and_no_warning(client: TestClient) -> None:
    result = client.post("/api/push", json={"scope": "app", "values": {"rate": 2}}).json()
    assert result["startup_reads"] == [{"worker": "app@kitchen", "key": "rate", "message": "audio.py:9"}]
    assert (result["is_ok"], result["warnings"], result["answers"]) == (True, [], [])
    assert [line["is_problem"] for line in result["impact"]] == [False]


def test_the_page_of_a_worker_has_a_chip(address: str, tab: Page) -> None:
    tab.goto(f"{address}/#app@kitchen")
    expect(row(tab, "rate")).to_contain_text(f"read only at startup ({FILE}:9)")
    expect(row(tab, "gain")).not_to_contain_text("startup")


def test_the_result_of_a_push_keeps_the_note_while_the_page_follows_the_push(
    tars_fleet: InMemoryFleet, address: str, tab: Page
) -> None:
    tab.goto(f"{address}/#app")
    control(tab, "rate").fill("2")
    push(tab)
    result = tab.get_by_label("Last push")
    expect(result).to_contain_text(PAGE_NOTE)

    tars_fleet.join(App, instance="office")
    expect(result).to_contain_text("2 of 2 workers applied it")
    assert result.inner_text().count(PAGE_NOTE) == 1


@pytest.mark.parametrize(("bake_s", "part"), [(600, ".rollout-outcome"), (0, ".rollout-completion")])
def test_a_rollout_has_the_note_while_it_bakes_and_once_it_has_completed(
    address: str, tab: Page, bake_s: int, part: str
) -> None:
    tab.goto(f"{address}/#app")
    body = {"scope": "app", "values": {"rate": 2}, "canary": ["kitchen"], "bake_s": bake_s}
    httpx.post(f"{address}/api/rollout", json=body).raise_for_status()
    expect(tab.locator(part)).to_contain_text(PAGE_NOTE)


def test_an_aborted_rollout_keeps_the_note(tars_fleet: InMemoryFleet, address: str, tab: Page) -> None:
    tab.goto(f"{address}/#app")
    body = {"scope": "app", "values": {"rate": 2}, "canary": ["kitchen"], "bake_s": 600}
    httpx.post(f"{address}/api/rollout", json=body).raise_for_status()
    expect(tab.locator(".rollout-outcome")).to_contain_text(PAGE_NOTE)
    (rollout,) = tars_fleet.snapshot().rollouts()
    tars_fleet.abort_rollout("app", rollout.id)
    expect(tab.locator(".rollout-failure")).to_contain_text(PAGE_NOTE)
