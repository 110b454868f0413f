"""The choices for a canary rollout in the review panel, in a browser."""

from collections.abc import Callable, Iterator

import pytest
from playwright.sync_api import Page, Route, expect

from tars_settings.testing import InMemoryFleet
from tars_settings.ui import create_app
from tars_settings.ui.views.page_state import MAX_WORKERS
from tests.support.waiting import wait_until
from tests.support.web import serve_app
from tests.ui.actions import control, push
from tests.ui.fleets import Crowd, GatewaySettings


@pytest.fixture
def address(tars_fleet: InMemoryFleet) -> Iterator[str]:
    app = create_app(tars_fleet, lambda _: "ann")
    with serve_app(app) as address:
        yield address
    app.state.rollouts.close()


def choose_canary(page: Page, address: str) -> None:
    page.goto(f"{address}/#gateway")
    control(page, "poll_s").fill("5")
    choice = page.get_by_role("radio", name="Canary first")
    assert choice.is_enabled()
    choice.check()


def test_the_only_host_is_its_own_canary(tars_fleet: InMemoryFleet, address: str, tab: Page) -> None:
    live = tars_fleet.join(GatewaySettings, instance="kitchen")
    choose_canary(tab, address)
    expect(tab.get_by_label("Stages")).to_contain_text("kitchen (1 worker)")
    tab.get_by_role("button", name="Start rollout on kitchen").click()
    expect(tab.get_by_role("status")).to_have_text("Rollout started on kitchen")
    wait_until(lambda: live.current.poll_s == 5)


def test_only_online_hosts_are_offered(tars_fleet: InMemoryFleet, address: str, tab: Page) -> None:
    tars_fleet.join(GatewaySettings, instance="attic").close()
    tars_fleet.join(GatewaySettings, instance="hall")
    tars_fleet.join(GatewaySettings, instance="kitchen")
    tars_fleet.push("gateway@former-group", {"batch_size": 1}, force=True)
    choose_canary(tab, address)
    options = tab.get_by_label("Add a host").get_by_role("option")
    expect(options).to_have_text(["Choose the first host…", "hall (1 worker)", "kitchen (1 worker)"])
    expect(tab.get_by_role("button", name="Start rollout", exact=True)).to_be_disabled()


def test_a_host_that_the_menu_omits_is_added_by_name(tars_fleet: InMemoryFleet, address: str, tab: Page) -> None:
    Crowd(tars_fleet, MAX_WORKERS + 20, ()).report()
    tars_fleet.join(GatewaySettings, instance="yard")
    choose_canary(tab, address)
    expect(tab.get_by_label("Add a host").get_by_role("option")).to_have_count(1 + MAX_WORKERS)
    field = tab.get_by_label("Name of another host")
    field.fill(" yard ")
    field.press("Enter")
    expect(tab.get_by_role("button", name="Start rollout on yard")).to_be_enabled()

    for name in "", "gateway@yard", "yrad":
        field.fill(name)
        field.press("Enter")
    expect(tab.get_by_label("Stages").get_by_role("button")).to_have_count(2)
    expect(tab.get_by_role("form").get_by_role("alert")).to_contain_text("yrad")
    assert not tars_fleet.snapshot().rollouts("gateway"), "Enter must not submit the form"


def test_the_shortest_bake_is_two_minutes(tars_fleet: InMemoryFleet, address: str, tab: Page) -> None:
    tars_fleet.join(GatewaySettings, groups=["canary"])
    choose_canary(tab, address)
    assert tab.get_by_label("Bake time").select_option(index=0) == ["120"]


def skip_bake(route: Route) -> None:
    route.continue_(post_data=route.request.post_data_json | {"bake_s": 0})


def test_a_canary_without_its_usual_work_passes_only_as_an_idle_service(
    tars_fleet: InMemoryFleet, address: str, new_tab: Callable[[], Page]
) -> None:
    live = tars_fleet.join(GatewaySettings, instance="kitchen")
    with live.track("requests"):
        pass
    page = new_tab()
    page.route("**/api/rollout", skip_bake)
    choose_canary(page, address)
    page.get_by_role("button", name="Start rollout").click()
    expect(page.locator(".rollout-failure")).to_contain_text("For an idle service")
    assert "poll_s" not in tars_fleet.values("gateway")

    control(page, "poll_s").fill("5")
    page.get_by_role("radio", name="Canary first").check()
    page.get_by_label("Required work").select_option("Idle service: pass without work")
    expect(page.get_by_role("form").locator("code")).to_contain_text("--no-require-work")
    page.get_by_role("button", name="Start rollout").click()
    expect(page.locator(".rollout-completion")).to_contain_text("no traffic")
    wait_until(lambda: live.current.poll_s == 5)

    control(page, "poll_s").fill("6")
    page.get_by_role("radio", name="Canary first").check()
    assert page.get_by_label("Required work").input_value() == "counted", "the next rollout requires work again"


def test_required_work_rolls_back_a_canary_that_counts_none_and_the_page_says_why(
    tars_fleet: InMemoryFleet, address: str, new_tab: Callable[[], Page]
) -> None:
    live = tars_fleet.join(GatewaySettings, instance="kitchen")
    page = new_tab()
    page.route("**/api/rollout", skip_bake)
    choose_canary(page, address)
    command = page.get_by_role("form").locator("code")
    expect(command).to_have_text("tars-settings push gateway poll_s=5 --canary kitchen --bake 10m")
    page.get_by_label("Required work").select_option("Always require work")
    expect(command).to_have_text("tars-settings push gateway poll_s=5 --canary kitchen --bake 10m --require-work")
    page.get_by_role("button", name="Start rollout").click()
    expect(page.locator(".rollout-failure")).to_contain_text("gateway@kitchen has counted no work")
    expect(page.locator(".rollout-failure")).to_contain_text("live.track")
    wait_until(lambda: live.current.poll_s == 60)


def test_required_work_has_no_effect_without_a_stage(tars_fleet: InMemoryFleet, address: str, tab: Page) -> None:
    live = tars_fleet.join(GatewaySettings, instance="kitchen")
    choose_canary(tab, address)
    tab.get_by_label("Required work").select_option("Always require work")
    tab.get_by_role("button", name="Remove kitchen").click()
    expect(tab.get_by_text("would get the full change")).to_be_visible()
    tab.get_by_role("radio", name="Now").check()
    push(tab)
    expect(tab.get_by_role("status")).to_contain_text("applied it")
    assert live.current.poll_s == 5
