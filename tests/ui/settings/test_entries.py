"""Each entry of a flat dict behaves like a setting."""

import json
from collections.abc import Iterator
from typing import Any

import pytest
from playwright.sync_api import Page, Route, expect
from pydantic import BaseModel, Field, SecretStr

from tars_settings import Live, Settings
from tars_settings.testing import InMemoryFleet
from tars_settings.ui import create_app
from tars_settings.ui.views.page_state import check_text, describe_page
from tests.support.web import serve_app
from tests.ui.actions import SCREENS, assert_accessible, control, push, push_button, row, set_screen, wait_for_requests

FLAGS = {"checkout": False, "search": True, "v1.2": False}


class SttSettings(Settings, service="stt-worker"):
    rate: int = 1
    flags: dict[str, bool] = FLAGS
    limits: dict[str, int] = {"free": 1, "pro": 2, "team": 3}
    trials: dict[str, bool] = Field(default_factory=lambda: {"beta": True})
    extras: dict[str, bool] | None = Field(default_factory=dict)
    headers: dict[str, str] = {"accept": "text", "agent": "stt"}
    options: dict[str, Any] = {"retries": 1, "version": "1", "debug": False}
    quotas: dict[str, int | None] = {"free": None}
    logins: dict[str, SecretStr] = {}
    proxy: str = ""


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
            fleet.push(scope, unset=list(SttSettings.model_fields))


def open_scope(page: Page, scope: str) -> None:
    page.evaluate("scope => { location.hash = scope }", scope)
    page.wait_for_function("scope => document.title.startsWith(`${scope} `)", arg=scope)


def edit_as_json(page: Page, key: str, text: str) -> None:
    page.get_by_label(f"As JSON, {key}").click()
    control(page, key).fill(text)


def push_and_wait(page: Page) -> None:
    push(page)
    expect(page.get_by_role("status")).to_contain_text("1 of 1 worker applied it")


def test_the_search_finds_an_entry_and_an_edit_keeps_the_hidden_ones(page: Page, live: Live[SttSettings]) -> None:
    page.get_by_role("searchbox").fill("Checkout")
    expect(page.locator(".settings .name")).to_have_text(["flags", "checkout"])
    control(page, "flags.checkout").check()
    push_and_wait(page)
    assert live.current.flags == FLAGS | {"checkout": True}
    page.get_by_role("searchbox").fill("flags")
    expect(page.locator(".entries label")).to_have_text(list(FLAGS))


@pytest.mark.parametrize(("width", "scheme"), SCREENS)
def test_an_override_stands_beside_its_entry(
    page: Page, fleet: InMemoryFleet, live: Live[SttSettings], width: int, scheme: str
) -> None:
    set_screen(page, width, scheme)
    fleet.push("stt-worker@oslo", {"flags.v1%2E2": True, "flags.only_here": True})
    assert live.current.flags == FLAGS | {"v1.2": True, "only_here": True}
    expect(row(page, "flags.v1%2E2").locator(".chip")).to_have_text(["oslo keeps on (1 worker)"])
    expect(row(page, "flags.only_here").locator(".chip")).to_have_text(["oslo keeps on (1 worker)"])
    expect(control(page, "flags.only_here").locator(":checked")).to_have_text("not set")
    assert_accessible(page)


def test_the_search_finds_a_flag_that_only_a_group_has(page: Page, fleet: InMemoryFleet) -> None:
    fleet.push("stt-worker@oslo", {"flags.pilot": True})
    page.get_by_role("searchbox").fill("pilot")
    expect(page.locator(".settings .name")).to_have_text(["flags", "pilot"])


def test_a_slash_leads_from_a_switch_to_the_search(page: Page) -> None:
    control(page, "flags.search").press("/")
    expect(page.get_by_role("searchbox")).to_be_focused()


def test_a_rejected_entry_is_marked_with_the_value_that_the_worker_keeps(
    page: Page, fleet: InMemoryFleet, live: Live[SttSettings]
) -> None:
    fleet.push("stt-worker", {"limits.pro": "many"}, force=True)
    assert live.current.limits["pro"] == 2
    expect(row(page, "limits.pro").locator(".chip")).to_have_text(["hall rejects it and keeps 2"])
    page.get_by_label("Show", exact=True).select_option("With problems")
    expect(page.locator(".settings .name")).to_have_text(["limits", "pro"])


def test_a_rejected_new_entry_has_no_kept_value(page: Page, fleet: InMemoryFleet, live: Live[SttSettings]) -> None:
    fleet.push("stt-worker", {"limits.gold": "many"}, force=True)
    assert "gold" not in live.current.limits
    expect(row(page, "limits.gold").locator(".chip")).to_have_text(["hall rejects it"])


def test_the_button_beside_a_switched_flag_undoes_the_switch(page: Page) -> None:
    control(page, "flags.search").uncheck()
    button = row(page, "flags.search").locator(".links button")
    expect(button).to_have_text(["Discard"])
    button.click()
    expect(control(page, "flags.search")).to_be_checked()
    expect(page.get_by_role("form")).to_have_count(0)


def test_a_new_entry_that_is_discarded_loses_its_row(page: Page) -> None:
    control(page, "New entry in flags").press_sequentially("chat\n")
    page.get_by_label("Discard the change to flags.chat").click()
    expect(control(page, "flags.chat")).to_have_count(0)


def test_a_groups_own_flag_stays_changed_after_a_push_to_the_service(page: Page, fleet: InMemoryFleet) -> None:
    fleet.push("stt-worker@oslo", {"flags.checkout": True})
    fleet.push("stt-worker", {"flags.search": False})
    open_scope(page, "stt-worker@oslo")
    expect(row(page, "flags").locator(".chip")).to_have_text(["from stt-worker"])
    expect(row(page, "flags.search").locator(".chip")).to_have_count(1)
    control(page, "Show").select_option("changed")
    expect(page.locator(".settings .name")).to_have_text(["flags", "checkout"])
    expect(page.get_by_label("Reset all, flags")).to_be_visible()


def test_a_groups_own_secret_can_be_reset_after_another_is_rotated(
    page: Page, fleet: InMemoryFleet, live: Live[SttSettings]
) -> None:
    fleet.push("stt-worker@oslo", {"logins": {"pay": "own"}})
    fleet.advance(1)  # Within one second, the group's push can count as the latest.
    fleet.push("stt-worker", {"logins.mail": "rotated"})
    open_scope(page, "stt-worker@oslo")
    control(page, "Show").select_option("changed")
    expect(page.locator(".settings .name")).to_have_text(["logins", "pay"])
    expect(row(page, "logins").locator(".chip")).to_have_count(0)
    control(page, "Reset all, logins").click()
    push_and_wait(page)
    assert list(live.current.logins) == ["mail"]


def test_only_a_temporary_flag_is_marked_and_warned_of(page: Page, fleet: InMemoryFleet) -> None:
    fleet.push("stt-worker@oslo", {"flags.search": False}, for_s=600)
    fleet.push("stt-worker@oslo", {"flags.checkout": True})
    open_scope(page, "stt-worker@oslo")
    expect(row(page, "flags.search").locator(".chip")).to_contain_text("expires")
    expect(row(page, "flags").locator(".chip")).to_have_count(1)
    control(page, "flags.checkout").uncheck()
    expect(page.get_by_role("form")).to_contain_text("flags.checkout")
    expect(page.get_by_role("form")).not_to_contain_text("may cancel")
    control(page, "flags.search").check()
    expect(page.get_by_role("form")).to_contain_text("may cancel")


def test_a_group_can_remove_only_its_own_entry(page: Page, fleet: InMemoryFleet, live: Live[SttSettings]) -> None:
    fleet.push("stt-worker", {"flags.wide": True})
    fleet.push("stt-worker@oslo", {"flags.own": True})
    open_scope(page, "stt-worker@oslo")
    buttons = control(page, "flags").locator(".links button")
    expect(buttons).to_have_text(["Remove"])
    buttons.click()
    expect(control(page, "flags.own").locator(":checked")).to_have_text("not set")
    push_and_wait(page)
    assert live.current.flags == FLAGS | {"wide": True}


def test_an_untyped_entry_keeps_its_kind_of_value(page: Page, live: Live[SttSettings]) -> None:
    big = 2**53 + 1
    control(page, "options.retries").fill(str(big))
    control(page, "options.version").fill("2")
    control(page, "options.debug").fill("true")
    control(page, "New entry in options").press_sequentially("ratio\n0.5")
    control(page, "New entry in options").press_sequentially("name\nann")
    push_and_wait(page)
    assert live.current.options == {"retries": big, "version": "2", "debug": True, "ratio": 0.5, "name": "ann"}
    expect(page.get_by_role("form")).to_have_count(0)


def test_an_untyped_entry_cannot_be_pushed_beside_the_preview_of_an_earlier_edit(page: Page) -> None:
    held: list[Route] = []
    control(page, "options.retries").fill("5")
    expect(push_button(page)).to_be_enabled()
    page.route("**/api/preview", lambda route: held.append(route), times=1)
    control(page, "options.retries").fill("500")
    wait_for_requests(page, held)
    expect(push_button(page)).to_be_disabled()
    held[0].continue_()
    expect(push_button(page)).to_be_enabled()
    expect(page.locator(".plan")).to_contain_text("500")


def test_a_null_entry_is_not_taken_for_an_absent_one(page: Page, fleet: InMemoryFleet) -> None:
    expect(control(page, "quotas.free")).to_have_attribute("placeholder", "no value")
    fleet.push("stt-worker", {"quotas.free": 1})
    expect(page.get_by_label("Reset to no value, quotas.free")).to_be_visible()


def test_a_url_with_a_password_looks_as_in_a_plain_setting(page: Page, fleet: InMemoryFleet) -> None:
    url = "http://ann:open-sesame@proxy"
    fleet.push("stt-worker", {"proxy": url, "headers.proxy": url})
    for key in "proxy", "headers.proxy":
        expect(control(page, key)).to_have_attribute("placeholder", "••••••••")
        expect(control(page, key)).to_have_value("")
        control(page, f"Show {key}").click()
        expect(control(page, key)).to_have_value(url)


def test_the_caption_about_unpublished_entries_needs_an_editor(page: Page, fleet: InMemoryFleet) -> None:
    fleet.push("stt-worker", {"logins.ann": "open-sesame", "trials.new": True})
    expect(row(page, "trials")).to_contain_text("may hold more entries")
    expect(row(page, "logins")).not_to_contain_text("may hold more entries")


def test_a_dict_says_why_it_is_edited_as_json(page: Page, fleet: InMemoryFleet) -> None:
    fleet.push("stt-worker", {"flags": {f"f{number}": True for number in range(300)}})
    expect(control(page, "flags").locator("[role=switch]")).to_have_count(300)
    fleet.push("stt-worker", {"flags.one_more": True})
    expect(page.get_by_text("Edited as JSON, because it has more than 300 entries")).to_be_visible()
    expect(page.locator("textarea#setting-flags")).to_be_editable()


def test_a_dict_that_was_pushed_empty_has_no_entries(fleet: InMemoryFleet) -> None:
    fleet.push("stt-worker", {"limits": {}})
    assert not any(it.parent == "limits" for it in describe_page(fleet, "stt-worker").rows.values())


def test_a_host_with_a_local_dict_accepts_a_new_entry(tars_fleet: InMemoryFleet, monkeypatch: Any) -> None:
    monkeypatch.setenv("LIMITS", '{"trial": 7}')
    tars_fleet.join(SttSettings, instance="attic")
    tars_fleet.push("stt-worker", {"limits.pro": 50})
    scope = "stt-worker@attic"
    assert check_text(tars_fleet, scope, "limits.new", "5")["error"] == ""
    assert check_text(tars_fleet, scope, "limits", '{"trial": 7, "pro": 50, "new": 5}')["error"] == ""
    rows = describe_page(tars_fleet, scope).rows
    assert (bool(rows["limits.trial"].source), rows["limits.pro"].source) == (True, "")


@pytest.mark.parametrize(
    ("pushes", "label", "expected"),
    [
        ({"stt-worker": {"limits.pro": 9}}, "Reset to 2", 2),
        ({"stt-worker": {"limits": {"pro": 9, "free": 1}}}, "Remove", None),
        ({"stt-worker": {"limits": {"pro": 9}}}, "Remove", None),
        ({"_all": {"limits.pro": 5}, "stt-worker": {"limits": {"pro": 9, "free": 1}}}, "Reset to 5", 5),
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
    button = row(page, "limits.pro").locator(".links button")
    pressed = button.inner_text()
    button.click()
    shown = control(page, "limits.pro").input_value()
    push_and_wait(page)
    assert live.current.limits.get("pro") == expected
    assert (pressed, shown) == (label, str(expected or ""))


@pytest.mark.parametrize("name", ["region", "token"], ids=["plain", "masked"])
def test_a_removed_default_leaves_an_inherited_entry_inherited(
    page: Page, fleet: InMemoryFleet, live: Live[SttSettings], name: str
) -> None:
    fleet.push("_all", {f"headers.{name}": "inherited value"})
    expect(control(page, f"headers.{name}")).to_be_visible()
    page.get_by_label("As JSON, headers").click()
    entries = json.loads(control(page, "headers").input_value())
    del entries["agent"]
    control(page, "headers").fill(json.dumps(entries))
    push_and_wait(page)
    assert live.current.headers == {"accept": "text", name: "inherited value"}
    fleet.push("_all", {f"headers.{name}": "later value"})
    assert live.current.headers[name] == "later value"


def test_the_reset_of_a_whole_dict_cannot_be_edited(page: Page, fleet: InMemoryFleet, live: Live[SttSettings]) -> None:
    fleet.push("stt-worker", {"limits": {"pro": 9}})
    page.get_by_label("Reset all, limits").click()
    expect(control(page, "limits")).not_to_be_editable()
    assert json.loads(control(page, "limits").input_value()) == {"free": 1, "pro": 2, "team": 3}
    push_and_wait(page)
    assert live.current.limits == {"free": 1, "pro": 2, "team": 3}
    assert fleet.values("stt-worker") == {}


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
    edit_as_json(page, "limits", '{"pro": 2, "team": 3}')
    fleet.push("_all", {"limits.free": 7})
    expect(row(page, "limits").get_by_role("alert")).to_contain_text(" while you were editing.")


def test_two_resets_of_one_entry_do_not_conflict(page: Page, fleet: InMemoryFleet, live: Live[SttSettings]) -> None:
    fleet.push("stt-worker", {"limits.pro": 9})
    page.get_by_label("Reset to 2, limits.pro").click()
    control(page, "limits.team").fill("4")
    fleet.push("stt-worker", unset=["limits.pro"])
    expect(page.get_by_label("Discard the change to limits.pro")).to_have_count(0)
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


@pytest.mark.parametrize(
    ("theirs", "result", "pro"), [("free", "1 of 1 worker applied it", 7), ("pro", "Nothing was pushed", 0)]
)
def test_a_push_loses_a_race_only_for_the_same_entry(
    page: Page, fleet: InMemoryFleet, live: Live[SttSettings], theirs: str, result: str, pro: int
) -> None:
    def push_before(route: Route) -> None:
        fleet.push("stt-worker", {f"limits.{theirs}": 0})
        route.continue_()

    page.route("**/api/push", push_before, times=1)
    control(page, "limits.pro").fill("7")
    push(page)
    expect(page.get_by_label("Last push")).to_contain_text(result)
    assert live.current.limits == {"free": 1, "team": 3, theirs: 0, "pro": pro}


@pytest.mark.parametrize(("choice", "pro"), [("Keep mine", 7), ("Use theirs", 8)])
def test_a_conflict_names_its_entry_and_decides_only_that(
    page: Page, fleet: InMemoryFleet, live: Live[SttSettings], choice: str, pro: int
) -> None:
    control(page, "limits.pro").fill("7")
    control(page, "limits.team").fill("30")
    fleet.push("stt-worker", {"limits.pro": 8, "limits.free": 0})
    expect(row(page, "limits.pro").get_by_role("alert")).to_contain_text(" changed this to 8 while you were editing.")
    expect(control(page, "limits.free")).to_have_value("0")
    expect(page.get_by_role("form")).to_contain_text("limits.pro was changed by another operator")
    expect(push_button(page)).to_be_disabled()
    page.get_by_role("button", name=choice).click()
    push_and_wait(page)
    assert live.current.limits == {"free": 0, "pro": pro, "team": 30}


def test_a_field_that_a_groups_model_omits_is_not_set_there() -> None:
    class Db(BaseModel):
        host: str = ""
        port: int = 0

    class AppSettings(Settings, service="app"):
        db: Db = Db()

    with InMemoryFleet() as fleet:
        fleet.join(AppSettings, groups=["oslo"])
        fleet.push("app", {"db.port": 5})
        fleet.push("app@oslo", {"db": {"host": "b"}})
        assert not describe_page(fleet, "app@oslo").rows["db.port"].is_partly_set
