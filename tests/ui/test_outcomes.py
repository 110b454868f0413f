"""The outcome of each action, on each route that offers it, stays through new states until the user closes it.

An in-memory worker reports no running callback, so `tests/ui/review/test_slow_callbacks.py` has that outcome.
"""

import re
from collections.abc import Callable, Iterator
from itertools import count

import httpx
import pytest
from playwright.sync_api import Locator, Page, Route, expect
from pydantic import SecretStr, field_validator

from tars_settings import Live, Settings
from tars_settings.testing import InMemoryFleet
from tars_settings.ui import create_app
from tars_settings.ui.views.history import RolloutTests
from tars_settings.ui.views.page_state import describe_page, with_stage_work
from tests.support.waiting import wait_until
from tests.support.web import serve_app
from tests.ui.actions import control, expire_in, push, set_screen, undo

HISTORY, OVERVIEW, SERVICE = "_changes", "_overview", "app"
IS_LATEST_PUSH = """async (reason) => {
  const { model } = await import("./state/model.js");
  return model.state.history[0].reason === reason;
}"""
numbers = count(100)


class App(Settings, service="app", env_prefix="APP_"):
    batch: int = 4
    rate: int = 0
    token: SecretStr = SecretStr("default")


class SmallApp(App, service="app"):
    @field_validator("batch")
    @classmethod
    def fits(cls, batch: int) -> int:
        if batch == 64:
            raise ValueError("too large for this board")
        return batch


@pytest.fixture
def canary(tars_fleet: InMemoryFleet) -> Live[App]:
    return tars_fleet.join(App, instance="canary")


@pytest.fixture
def address(tars_fleet: InMemoryFleet, canary: Live[App]) -> Iterator[str]:
    app = create_app(tars_fleet, lambda _: "ann")
    with serve_app(app) as address:
        yield address
    app.state.rollouts.close()


def require_lasting(page: Page, fleet: InMemoryFleet, outcome: Locator, text: str) -> None:
    """Require that an outcome appears, outlasts another operator's push, and ends with its button."""
    expect(outcome).to_contain_text(text)
    number = next(numbers)
    fleet.push("app", {"rate": number}, reason=str(number), by="ben")
    wait_until(lambda: page.evaluate(IS_LATEST_PUSH, str(number)))
    assert text in outcome.inner_text()
    outcome.get_by_role("button", name="Close").click()
    expect(outcome).to_have_count(0)


def before_request(page: Page, path: str, action: Callable[[], object]) -> None:
    """Let something happen between the user's next click and the arrival of its request."""

    def handle(route: Route) -> None:
        action()
        route.continue_()

    page.route(f"**/api/{path}*", handle, times=1)


@pytest.mark.parametrize("route", [OVERVIEW, HISTORY, SERVICE])
def test_each_outcome_of_a_rollback(tars_fleet, canary, address, tab, route):
    def change() -> int:
        return tars_fleet.push("app@canary", {"batch": next(numbers)}, for_s=3600 if route == SERVICE else 0).epoch

    def name_button(epoch: int) -> str:
        # A service's page has no history, but it can roll a temporary override back.
        return "Stop batch of app@canary" if route == SERVICE else f"Roll back revision {epoch} of app@canary"

    def show_change() -> str:
        name = name_button(change())
        tab.reload()
        return name

    tab.goto(f"{address}/#{route}")
    result, alert = tab.get_by_label("Last push"), tab.get_by_role("alert")

    undo(tab, show_change())
    require_lasting(tab, tars_fleet, result, "1 of 1 worker applied it")
    assert canary.current.batch == 4

    name = show_change()
    before_request(tab, "plan", change)
    tab.get_by_role("button", name=name).click()
    require_lasting(tab, tars_fleet, alert, "later pushes have replaced")

    name = show_change()
    tab.route("**/api/plan*", lambda request: request.abort(), times=1)
    tab.get_by_role("button", name=name).click()
    require_lasting(tab, tars_fleet, alert, "Could not roll back")

    before_request(tab, "undo", change)
    undo(tab, name)
    require_lasting(tab, tars_fleet, result, "Nothing was changed")


@pytest.mark.parametrize("route", [OVERVIEW, SERVICE])
def test_each_outcome_of_a_stop(tars_fleet, canary, address, tab, route):
    def start() -> None:
        body = {"scope": "app", "canary": ["canary"], "values": {"batch": 7}, "bake_s": 600}
        httpx.post(f"{address}/api/rollout", json=body, timeout=60, trust_env=False).raise_for_status()

    tab.goto(f"{address}/#{route}")
    stop, alert = tab.get_by_role("button", name="Stop and roll back"), tab.get_by_role("alert")
    start()
    tab.route("**/api/abort", lambda request: request.abort(), times=1)
    stop.click()
    require_lasting(tab, tars_fleet, alert, "may still be running")

    stop.click()
    require_lasting(tab, tars_fleet, tab.locator(".rollout-failure"), "stopped by ann")
    wait_until(lambda: canary.current.batch == 4)

    def arrive_late(request: Route) -> None:
        """Complete a rollout that needs no bake time, and let the request be about that one."""
        tars_fleet.abort_rollout("app")
        tars_fleet.roll_out("app", {"batch": 7}, canary=["canary"], bake_s=0)
        completed = next(it for it in tars_fleet.snapshot().rollouts("app") if it.state == "completed")
        request.continue_(post_data={"scope": "app", "rollout_id": completed.id})

    start()
    tab.route("**/api/abort", arrive_late, times=1)
    stop.click()
    expect(alert).to_contain_text("Could not stop the rollout of app")
    tab.get_by_role("link", name="History", exact=True).click()
    require_lasting(tab, tars_fleet, alert, "already")
    assert canary.current.batch == 7


def test_the_result_of_a_temporary_push_says_so(tars_fleet, address, tab):
    tab.goto(f"{address}/#app")
    control(tab, "batch").fill("7")
    expire_in(tab, "1 hour")
    push(tab)
    require_lasting(tab, tars_fleet, tab.get_by_label("Last push"), "Temporary, until")


@pytest.mark.parametrize(
    ("host", "force", "title"),
    [("small", False, "Rollout aborted"), ("canary", False, "Rollout aborted"), ("canary", True, "Rollout completed")],
    ids=["a canary rejects", "the pre-flight check fails", "a worker rejects the final push"],
)
def test_a_rollout_names_the_worker_that_rejects_it_and_why(tars_fleet, address, tab, host, force, title):
    small = tars_fleet.join(SmallApp, instance="small")
    fields = {"bake_s": 0, "force": force}
    tab.route("**/api/rollout", lambda route: route.continue_(post_data=route.request.post_data_json | fields))
    tab.goto(f"{address}/#app")
    control(tab, "batch").fill("64")
    tab.get_by_role("radio", name="Canary first").check()
    if host != "canary":  # The page suggests the host of that name.
        tab.get_by_role("button", name="Remove canary").click()
        tab.get_by_label("Add a host").select_option(f"{host} (1 worker)")
    tab.get_by_role("button", name="Start rollout").click()
    notice = tab.locator(".rollout-failure, .rollout-completion")
    expect(notice).to_contain_text(re.compile(f"{title}.*small.*too large for this board"))
    expect(tab.get_by_role("status")).to_have_text(title)
    require_lasting(tab, tars_fleet, tab.get_by_label("Last push"), "too large for this board")
    assert small.current.batch == 4
    assert "too large" not in repr(tars_fleet.snapshot().rollouts("app")), "the history stores no worker's message"


@pytest.mark.parametrize(("can_write", "can_reveal"), [(True, True), (True, False), (False, True)])
def test_only_a_user_who_may_reveal_secrets_gets_a_validators_message(tars_fleet, can_write, can_reveal):
    tars_fleet.join(SmallApp, instance="small")
    rollout = tars_fleet.roll_out("app", {"batch": 64}, canary=["small"], bake_s=0).rollout
    state = describe_page(tars_fleet, "app", can_write=can_write, can_reveal=can_reveal)
    state = with_stage_work(state, {rollout.id: RolloutTests((), (), ("sesame is too short",))})
    assert ("sesame" in repr(state)) == (can_write and can_reveal)


def test_a_workers_page_does_not_reveal_a_secret_that_the_worker_overrides(tars_fleet, address, tab, monkeypatch):
    tars_fleet.push("app", {"token": "pushed"})
    monkeypatch.setenv("APP_TOKEN", "local")
    assert tars_fleet.join(App, instance="own").current.token.get_secret_value() == "local"
    for scope, buttons in ("app", 1), ("app@own", 0):
        tab.goto(f"{address}/#{scope}")
        expect(tab).to_have_title(re.compile(f"^{scope} "))
        assert tab.get_by_role("button", name="Show token").count() == buttons


def test_the_menus_of_the_history_fit_their_text_on_a_phone(address, tab):
    set_screen(tab, 390)
    tab.goto(f"{address}/#{HISTORY}")
    spare_width = """(menu) => {
      const { offsetWidth } = menu;
      menu.style.flex = "none";
      return offsetWidth - menu.offsetWidth;
    }"""
    assert tab.get_by_label("Service", exact=True).evaluate(spare_width) >= 0
