"""Each entry of a flat dict behaves like a setting."""

from collections.abc import Iterator
from typing import Any

import pytest
from playwright.sync_api import Locator, Page, Route, expect
from pydantic import Field

from tars_settings import Live, Settings
from tars_settings.testing import InMemoryFleet
from tars_settings.ui import create_app
from tests.support.waiting import wait_until
from tests.support.web import serve_app
from tests.ui.actions import SCREENS, assert_accessible, control, push, push_button, row, set_screen

FLAGS = {"checkout": False, "search": True, "v1.2": False}


class SttSettings(Settings, service="stt-worker"):
    rate: int = 1
    flags: dict[str, bool] = FLAGS
    limits: dict[str, int] = {"free": 1, "pro": 2, "team": 3}
    trials: dict[str, bool] = Field(default_factory=lambda: {"beta": True})
    extras: dict[str, bool] | None = Field(default_factory=dict)
    headers: dict[str, str] = {"accept": "text", "agent": "stt"}


@pytest.fixture(scope="module")
def fleet() -> Iterator[InMemoryFleet]:
    with InMemoryFleet() as fleet:
        yield fleet


@pytest.fixture(scope="module")
def live(fleet: InMemoryFleet) -> Live[SttSettings]:
    return fleet.join(SttSettings, instance="hall", groups=["oslo"])


@pytest.fixture(scope="module")
def address(fleet: InMemoryFleet, live: object) -> Iterator[str]:
    with serve_app(create_app(fleet, lambda _: "ann")) as address:
        yield address


@pytest.fixture(autouse=True)
def _defaults(fleet: InMemoryFleet, live: object) -> None:
    for scope in fleet.snapshot().scopes():
        if fleet.values(scope):
            fleet.push(scope, unset=["flags", "limits", "trials", "extras", "headers"])


def entry(page: Page, key: str) -> Locator:
    return page.locator(".entry").filter(has=control(page, key))


def push_and_wait(page: Page) -> None:
    push(page)
    expect(page.get_by_role("status")).to_contain_text("1 of 1 worker applied it")


def test_the_search_finds_an_entry_and_an_edit_keeps_the_hidden_ones(page: Page, live: Live[SttSettings]) -> None:
    page.get_by_role("searchbox").fill("Checkout")
    expect(page.locator(".settings .name, .entry label")).to_have_text(["flags", "checkout"])
    control(page, "flags.checkout").check()
    push_and_wait(page)
    assert live.current.flags == FLAGS | {"checkout": True}
    page.get_by_role("searchbox").fill("flags")
    expect(page.locator(".entry label")).to_have_text(list(FLAGS))


@pytest.mark.parametrize(("width", "scheme"), SCREENS)
def test_an_override_stands_beside_its_entry(
    page: Page, fleet: InMemoryFleet, live: Live[SttSettings], width: int, scheme: str
) -> None:
    set_screen(page, width, scheme)
    fleet.push("stt-worker@oslo", {"flags.v1%2E2": True, "flags.only_here": True})
    assert live.current.flags == FLAGS | {"v1.2": True, "only_here": True}
    expect(entry(page, "flags.v1.2").locator(".chip")).to_have_text(["oslo keeps on (1 worker)"])
    expect(row(page, "flags").locator(".head .chip")).to_have_text(["oslo keeps only_here=true (1 worker)"])
    assert_accessible(page)
    page.get_by_label("As JSON, flags").click()
    expect(row(page, "flags").locator(".head .chip")).to_have_count(2)


@pytest.mark.parametrize(
    ("pushes", "label", "expected"),
    [
        ({"stt-worker": {"limits.pro": 9}}, "Reset", 2),
        ({"stt-worker": {"limits": {"pro": 9, "free": 1}}}, "Remove", None),
        ({"stt-worker": {"limits": {"pro": 9}}}, "Remove", None),
        ({"_all": {"limits.pro": 5}, "stt-worker": {"limits": {"pro": 9, "free": 1}}}, "Reset", 5),
        ({"_all": {"limits": {"free": 5}}, "stt-worker": {"limits.pro": 9}}, "Remove", None),
    ],
    ids=["default", "replaced default", "last entry", "inherited", "default replaced above"],
)
def test_the_button_says_reset_if_the_worker_keeps_the_entry(
    page: Page, fleet: InMemoryFleet, live: Live[SttSettings], pushes: Any, label: str, expected: int | None
) -> None:
    for scope, values in pushes.items():
        fleet.push(scope, values)
    expect(control(page, "limits.pro")).to_have_value("9")
    button = entry(page, "limits.pro").get_by_role("button")
    pressed = button.inner_text()
    button.click()
    shown = [int(field.input_value()) for field in control(page, "limits.pro").all()]
    push_and_wait(page)
    assert live.current.limits.get("pro") == expected
    assert (pressed, shown) == (label, [expected] if expected else [])


@pytest.mark.parametrize("step", [1, -1], ids=["reset first", "removal first"])
def test_a_reset_restores_its_default_beside_a_removed_default(
    page: Page, fleet: InMemoryFleet, live: Live[SttSettings], step: int
) -> None:
    fleet.push("stt-worker", {"limits.pro": 9})
    expect(control(page, "limits.pro")).to_have_value("9")
    for label in ["Reset limits.pro", "Remove limits.free"][::step]:
        page.get_by_label(label).click()
    expect(control(page, "limits.pro")).to_have_value("2")
    push_and_wait(page)
    assert live.current.limits == {"pro": 2, "team": 3}


@pytest.mark.parametrize("step", [1, -1], ids=["reset first", "removal first"])
@pytest.mark.parametrize("name", ["region", "token"], ids=["plain", "masked"])
def test_a_reset_inherits_again_beside_a_removed_default(
    page: Page, fleet: InMemoryFleet, live: Live[SttSettings], name: str, step: int
) -> None:
    fleet.push("_all", {f"headers.{name}": "inherited value"})
    fleet.push("stt-worker", {f"headers.{name}": "the service's value"})
    expect(page.get_by_label(f"Reset headers.{name}")).to_be_visible()
    for label in [f"Reset headers.{name}", "Remove headers.agent"][::step]:
        page.get_by_label(label).click()
    expect(control(page, f"headers.{name}")).to_be_visible()
    push_and_wait(page)
    assert live.current.headers == {"accept": "text", name: "inherited value"}
    fleet.push("_all", {f"headers.{name}": "later value"})
    assert live.current.headers[name] == "later value"


def test_an_edit_after_a_reset_of_all_entries_pins_no_default(
    page: Page, fleet: InMemoryFleet, live: Live[SttSettings]
) -> None:
    fleet.push("stt-worker", {"limits.free": 8, "limits.pro": 9})
    expect(control(page, "limits.pro")).to_have_value("9")
    row(page, "limits").get_by_text("Reset all").click()
    control(page, "limits.team").fill("4")
    push_and_wait(page)
    assert live.current.limits == {"free": 1, "pro": 2, "team": 4}
    assert fleet.values("stt-worker") == {"limits": {"team": 4}}


def test_a_removal_conflicts_with_a_push_of_that_entry_to_all_services(page: Page, fleet: InMemoryFleet) -> None:
    page.get_by_label("Remove limits.free").click()
    fleet.push("_all", {"limits.free": 7})
    expect(row(page, "limits").get_by_role("alert")).to_contain_text(" changed free to 7 while you were editing.")


def test_two_resets_of_one_entry_do_not_conflict(page: Page, fleet: InMemoryFleet, live: Live[SttSettings]) -> None:
    fleet.push("stt-worker", {"limits.pro": 9})
    page.get_by_label("Reset limits.pro").click()
    control(page, "limits.team").fill("4")
    fleet.push("stt-worker", unset=["limits.pro"])
    expect(page.get_by_label("Remove limits.pro")).to_be_visible()
    push_and_wait(page)
    assert live.current.limits == {"free": 1, "pro": 2, "team": 4}


def test_a_reset_to_a_computed_default_keeps_its_row(page: Page, fleet: InMemoryFleet, live: Live[SttSettings]) -> None:
    fleet.push("stt-worker", {"trials.beta": False})
    page.get_by_label("Reset trials.beta").click()
    expect(control(page, "trials.beta")).to_have_attribute("placeholder", "computed")
    assert_accessible(page)
    push_and_wait(page)
    assert live.current.trials == {"beta": True}


def test_an_inherited_null_is_not_taken_for_an_empty_dict(
    page: Page, fleet: InMemoryFleet, live: Live[SttSettings]
) -> None:
    fleet.push("_all", {"extras": None})
    fleet.push("stt-worker", {"extras": {"a": True}})
    page.get_by_label("Reset to no value, extras").click()
    push_and_wait(page)
    assert live.current.extras is None


def test_changes_to_different_entries_do_not_conflict(
    page: Page, fleet: InMemoryFleet, live: Live[SttSettings]
) -> None:
    control(page, "flags.checkout").check()
    fleet.push("stt-worker", {"flags.search": False, "flags.new": True})
    expect(control(page, "flags.new")).to_be_checked()
    expect(page.get_by_role("form").locator(".diff li")).to_contain_text(["flags.checkout"])
    push_and_wait(page)
    assert live.current.flags == FLAGS | {"checkout": True, "search": False, "new": True}
    assert list(fleet.history("stt-worker")[0].values) == ["flags.checkout"]


def test_a_draft_takes_up_what_was_pushed_meanwhile(
    own_page: Page, fleet: InMemoryFleet, live: Live[SttSettings]
) -> None:
    page, url = own_page, own_page.url
    control(page, "limits.pro").fill("7")
    page.wait_for_function("() => JSON.stringify({ ...sessionStorage }).includes('can_store')")
    page.on("dialog", lambda dialog: dialog.accept())
    page.goto("about:blank")
    fleet.push("stt-worker", {"limits.free": 0})
    page.goto(url)
    push_and_wait(page)
    assert live.current.limits == {"free": 0, "pro": 7, "team": 3}


def test_a_push_that_loses_a_race_says_so_and_can_be_repeated(
    page: Page, fleet: InMemoryFleet, live: Live[SttSettings]
) -> None:
    def push_before(route: Route) -> None:
        fleet.push("stt-worker", {"limits.free": 0})
        route.continue_()

    page.route("**/api/push", push_before, times=1)
    control(page, "limits.pro").fill("7")
    push(page)
    expect(control(page, "limits.free")).to_have_value("0")
    expect(page.get_by_label("Last push")).to_contain_text("Nothing was pushed")
    push(page)
    wait_until(lambda: live.current.limits == {"free": 0, "pro": 7, "team": 3})


@pytest.mark.parametrize(("choice", "pro"), [("Keep mine", 7), ("Use theirs", 8)])
def test_a_conflict_names_its_entry_and_decides_only_that(
    page: Page, fleet: InMemoryFleet, live: Live[SttSettings], choice: str, pro: int
) -> None:
    control(page, "limits.pro").fill("7")
    control(page, "limits.team").fill("30")
    fleet.push("stt-worker", {"limits.pro": 8, "limits.free": 0})
    expect(row(page, "limits").get_by_role("alert")).to_contain_text(" changed pro to 8 while you were editing.")
    expect(control(page, "limits.free")).to_have_value("0")
    expect(page.get_by_role("form")).to_contain_text("limits.pro was changed by another operator")
    expect(push_button(page)).to_be_disabled()
    page.get_by_role("button", name=choice).click()
    push_and_wait(page)
    assert live.current.limits == {"free": 0, "pro": pro, "team": 30}
