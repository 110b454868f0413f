"""The rows of the settings list: chips, and the editors for lists and dicts."""

import os
from collections.abc import Iterator
from datetime import timedelta
from typing import Any, Literal
from unittest.mock import patch

import pytest
from playwright.sync_api import Locator, Page, expect
from pydantic import BaseModel, Field, SecretStr

from tars_settings import Settings, join
from tars_settings.testing import InMemoryFleet
from tars_settings.ui import create_app
from tars_settings.ui.views.page_state import check_text, describe_page
from tests.support.waiting import wait_until
from tests.support.web import serve_app
from tests.ui.actions import (
    SCREENS,
    assert_accessible,
    control,
    push,
    row,
    set_screen,
)

BIG = 2**53 + 1


class Tool(BaseModel):
    name: str
    timeout_s: int = 5


class Retry(BaseModel):
    attempts: int = 3
    backoff: timedelta = timedelta(seconds=2)


class SttSettings(Settings, service="stt-worker", env_prefix="ROWS_"):
    temperature: float = Field(0.8, ge=0, le=2, description="Randomness of the answers")
    model: str = Field("small", description="Larger models are slower", json_schema_extra={"restart": True})
    api_key: SecretStr | None = None
    password: SecretStr = SecretStr("")
    pin: SecretStr = SecretStr("1234")
    traits: dict[str, int] = Field({"humor": 75, "id": BIG, "10": 1}, description="Traits, in percent")
    headers: dict[str, str] = {}
    tools: list[Tool] = Field([Tool(name="weather")], description="Tools that the model may call")
    extra: Any = {"a": [1]}
    channels: set[Literal["voice", "chat", "email"]] = {"voice"}
    flags: dict[str, bool] = {"new_cart": False, "search": True}
    origins: list[str] = ["https://shop.example.com", "https://admin.example.com"]
    retry: Retry = Retry()
    log_level: str = "INFO"


class TtsSettings(Settings, service="tts-worker"):
    volume: int = 70
    log_level: str = "INFO"


@pytest.fixture(scope="module")
def fleet() -> Iterator[InMemoryFleet]:
    with InMemoryFleet() as fleet:
        yield fleet


@pytest.fixture(scope="module")
def workers(fleet: InMemoryFleet) -> Iterator[Any]:
    """The live settings of the worker `nas`, which is in 32 groups and sets its own temperature."""
    groups = ",".join(f"site-{number}" for number in range(32))
    variables = fleet.environment("nas") | {"TARS_SETTINGS_GROUPS": groups, "ROWS_TEMPERATURE": "0.4"}
    with patch.dict(os.environ, variables), join(SttSettings) as live, join(TtsSettings):
        wait_until(lambda: [worker.status.state for worker in fleet.workers()] == ["ready", "ready"])
        yield live


@pytest.fixture(scope="module")
def address(fleet: InMemoryFleet, workers: object) -> Iterator[str]:
    with serve_app(create_app(fleet, lambda _: "ann", reveal_secrets=True)) as address:
        yield address


@pytest.fixture(autouse=True)
def _defaults(fleet: InMemoryFleet, workers: object) -> None:
    for scope in fleet.snapshot().scopes():
        if keys := [assignment.key for assignment in fleet.assignments(scope) if not assignment.is_unset]:
            fleet.push(scope, unset=keys, force=True, timeout_s=0)


def chips(page: Page, key: str) -> Locator:
    return row(page, key).locator(".chip")


def push_and_wait(page: Page) -> None:
    push(page)
    expect(page.get_by_role("status")).to_contain_text("1 of 1 worker applied it")


def test_chips_show_other_values_and_link_to_their_scopes(page: Page, fleet: InMemoryFleet) -> None:
    fleet.push("_all", {"log_level": "DEBUG"})
    fleet.push("stt-worker@site-1", {"retry": {"backoff": "PT1M30S"}, "api_key": "open-sesame", "traits.humor": 9})
    fleet.push("stt-worker@site-2", {"log_level": "<b>x</b>", "headers": {"token": "open-sesame"}}, for_s=600)
    expect(chips(page, "log_level")).to_have_text(["from all services", "site-2 keeps <b>x</b> (1 worker) · temporary"])
    expect(chips(page, "temperature")).to_have_text(["nas sets it in its environment: 0.4"])
    expect(chips(page, "model")).to_have_text(["restart"])
    expect(chips(page, "api_key")).to_have_text(["site-1 keeps ********** (1 worker)"])
    expect(chips(page, "traits")).to_have_text(["site-1 keeps 9 (1 worker)"])
    expect(chips(page, "retry.backoff")).to_have_text(["site-1 keeps 1m30s (1 worker)"])
    expect(chips(page, "retry.attempts")).to_have_count(0)
    assert "open-sesame" not in page.evaluate(
        "async () => JSON.stringify((await import('./state/model.js')).model.state)"
    )
    chips(page, "retry.backoff").get_by_role("link").click()
    expect(control(page, "retry.backoff")).to_have_value("1m30s")


def test_only_the_override_that_a_worker_uses_is_kept(fleet: InMemoryFleet, workers: Any) -> None:
    for group, level in ("site-1", "A"), ("site-2", "B"):
        fleet.push(f"stt-worker@{group}", {"log_level": level, "temperature": 1})
    rows = describe_page(fleet, "stt-worker").rows
    assert [chip.text for chip in rows["log_level"].chips if chip.holders] == [workers.current.log_level]
    assert not any(chip.holders for chip in rows["temperature"].chips), "the environment takes precedence"


def test_an_untouched_secret_has_no_source(fleet: InMemoryFleet) -> None:
    rows = describe_page(fleet, "stt-worker@nas").rows
    assert {key for key, it in rows.items() if it.source} == {"temperature"}


def test_many_overrides_are_counted_and_listed_on_demand(page: Page, fleet: InMemoryFleet) -> None:
    for number in range(40):
        fleet.push(f"stt-worker@site-{number}", {"retry.attempts": max(number, 29)}, force=True, timeout_s=0)
    expect(chips(page, "retry.attempts")).to_have_text(
        ["30 groups set 29", "site-30 sets 30", "site-31 keeps 31 (1 worker)", "+8 more"]
    )
    page.get_by_role("button", name="+8 more").press("Enter")
    expect(chips(page, "retry.attempts").get_by_role("link")).to_have_count(40)
    expect(page.get_by_label("Details of retry.attempts")).to_be_focused()


def test_a_row_is_one_line_until_its_details_are_opened(page: Page, fleet: InMemoryFleet) -> None:
    fleet.push("stt-worker", {"log_level": "A"})
    epoch = fleet.push("stt-worker", {"log_level": "B"}).epoch
    fleet.roll_back("stt-worker", epoch)
    origin = row(page, "log_level").get_by_text(f"Rollback of revision {epoch}")
    expect(origin).to_have_count(1)
    expect(origin).to_be_hidden()
    assert row(page, "log_level").evaluate("row => row.offsetHeight") < 50
    page.get_by_label("Details of log_level").press("Enter")
    expect(origin).to_be_visible()


def test_editing_an_entry_pushes_only_that_entry(page: Page, fleet: InMemoryFleet, workers: Any) -> None:
    control(page, "traits.humor").fill("4x")
    expect(row(page, "traits")).to_contain_text("humor must be an integer")
    control(page, "traits.humor").fill("75")
    expect(page.get_by_role("form")).to_have_count(0)
    control(page, "traits.humor").fill("40")
    page.get_by_label("New entry in traits").press_sequentially(f"gpt-4.1\n{BIG + 2}")
    push_and_wait(page)
    assert workers.current.traits == {"humor": 40, "id": BIG, "10": 1, "gpt-4.1": BIG + 2}
    assert fleet.values("stt-worker") == {"traits": {"humor": 40, "gpt-4.1": BIG + 2}}


def test_removing_an_entry_keeps_the_others(page: Page, workers: Any) -> None:
    page.get_by_label("As JSON, traits").click()
    control(page, "traits").fill(f'{{"id": {BIG}, "10": 1}}')
    push_and_wait(page)
    assert workers.current.traits == {"id": BIG, "10": 1}


def test_removing_a_pushed_entry_restores_only_what_it_overrides(
    page: Page, fleet: InMemoryFleet, workers: Any
) -> None:
    fleet.push("stt-worker", {"traits.humor": 40, "traits.new": 2})
    page.get_by_label("Remove traits.new").click()
    page.get_by_label("Reset to 75, traits.humor").click()
    push_and_wait(page)
    assert workers.current.traits == {"humor": 75, "id": BIG, "10": 1}
    expect(control(page, "traits.humor")).to_have_value("75")


@pytest.mark.parametrize("is_revealed", [False, True])
def test_a_masked_entry_keeps_its_value(page: Page, fleet: InMemoryFleet, workers: Any, is_revealed: bool) -> None:
    headers = {"token": "open-sesame", "proxy": "http://ann:open-sesame@proxy", "version": "1"}
    fleet.push("stt-worker", {"headers": headers})
    expect(control(page, "headers.token")).to_have_value("")
    if is_revealed:
        page.get_by_label("Show headers.token").click()
        expect(control(page, "headers.token")).to_have_value("open-sesame")
    with page.expect_response("**/api/check") as check:
        control(page, "headers.version").fill("2")
    assert not check.value.json()["error"]
    push_and_wait(page)
    assert workers.current.headers == headers | {"version": "2"}
    assert list(fleet.history("stt-worker")[0].values) == ["headers.version"]


def test_toggles_select_from_the_choices(page: Page, workers: Any) -> None:
    toggles = control(page, "channels").get_by_role("button")
    expect(toggles).to_have_text(["voice", "chat", "email"])
    toggles.nth(2).press("Space")
    push_and_wait(page)
    assert workers.current.channels == {"voice", "email"}
    expect(page.get_by_label("Discard the change to channels")).to_have_count(0)
    for index in 0, 2:
        toggles.nth(index).click()
    push(page)
    wait_until(lambda: workers.current.channels == set())


def test_a_json_syntax_error_has_a_position_and_cannot_be_forced(page: Page) -> None:
    page.get_by_label("JSON, traits").click()
    good = '{\n  "a": 1,\n  "b": 2,\n  "c": 3,\n  "d": 4\n}'
    for comma, line in ("1,", 3), ("3,", 5):
        control(page, "traits").fill(good.replace(comma, comma[0]))
        expect(row(page, "traits")).to_contain_text(f"invalid JSON at line {line}, column 3: expecting ',' delimiter")
        expect(page.get_by_role("button", name="Force push")).to_have_count(0)
    control(page, "traits").fill(good)
    push_and_wait(page)
    page.get_by_label("Entries, traits").click()
    expect(control(page, "traits.d")).to_have_value("4")


@pytest.mark.parametrize(
    ("key", "text", "error"),
    [
        ("tools", '[{"name": "a}]', "tools: invalid JSON at line 1, column 11: unterminated string"),
        ("tools", "weather", "tools: invalid JSON at line 1, column 1: expecting value"),
        ("traits", '"a": 1}', "traits: invalid JSON at line 1, column 4: extra data"),
        ("extra", '{"a": [1}', "extra: invalid JSON at line 1, column 9: expecting ',' delimiter"),
        ("headers", '{"token": "**********"}', "the value of headers.token is masked: enter the real value"),
        ("extra", "plain", ""),
        ("log_level", "[INFO", ""),
        ("channels", "voice,chat", ""),
    ],
)
def test_only_input_that_is_meant_as_json_must_be_json(fleet: InMemoryFleet, key: str, text: str, error: str) -> None:
    answer = check_text(fleet, "stt-worker", key, text)
    assert (answer["error"], bool(answer.get("can_force"))) == (error, False)


def test_all_services_lists_a_setting_of_one_service_only_if_it_is_set_or_linked(
    page: Page, fleet: InMemoryFleet
) -> None:
    page.get_by_role("link", name="All services").first.click()
    names = page.locator(".settings .name")
    expect(names).to_have_text(["log_level"])
    fleet.push("_all", {"volume": 5})
    expect(names).to_have_count(2)
    page.evaluate("location.hash = '_all/model'")
    expect(control(page, "model")).to_be_focused()
    page.get_by_label("Search", exact=True).fill("temperature")
    expect(page.get_by_role("link", name="stt-worker/temperature")).to_be_visible()


@pytest.mark.parametrize(("width", "scheme"), SCREENS)
def test_chips_and_editors_are_accessible(page: Page, fleet: InMemoryFleet, width: int, scheme: str) -> None:
    fleet.push("_all", {"log_level": "DEBUG"}, for_s=600)
    fleet.push("stt-worker@site-1", {"temperature": 0.9, "model": "long " * 30})
    fleet.push("stt-worker", {"retry.attempts": "many", "headers": {"token": "sesame", "version": "1"}}, force=True)
    set_screen(page, width, scheme, height=1000)
    expect(row(page, "retry.attempts").locator(".chip.error")).to_contain_text("nas rejects it")
    page.get_by_label("Details of temperature").click()
    assert_accessible(page)


def test_a_draft_is_stored_only_if_the_server_finds_no_secret(own_page: Page) -> None:
    page = own_page
    page.evaluate("""() => {
      window.writes = [];
      Object.defineProperty(window, "sessionStorage", {
        configurable: true, value: new Proxy({ clear() {} }, { set: (_, key, value) => writes.push(value) }),
      });
    }""")
    control(page, "New entry in headers").fill("password")
    page.get_by_role("button", name="Add an entry to headers").click()
    control(page, "headers.password").fill("open-sesame")
    control(page, "extra").fill('{"token": "open-sesame"}')
    control(page, "tools").fill('[{"token": "open-sesame"')
    control(page, "log_level").fill("harmless")
    page.wait_for_function("() => writes.join().includes('harmless')")
    expect(row(page, "tools")).to_contain_text("invalid JSON")
    assert "open-sesame" not in page.evaluate("writes.join()")


@pytest.mark.parametrize("text", ['{"mqtt://ann:sesame@host": 1}', '{"a": "mqtt://ann:sesame@host", "a": 1}'])
def test_a_password_outside_the_parsed_values_is_not_stored(page: Page, text: str) -> None:
    page.get_by_label("JSON, traits").click()
    control(page, "traits").fill(text)
    page.evaluate("async () => { window.here = (await import('./state/model.js')).here; }")
    page.wait_for_function("() => 'can_store' in here().edits.traits")
    assert "sesame" not in page.evaluate("JSON.stringify({ ...sessionStorage })")


def test_keep_mine_keeps_the_entries_of_another_operator(page: Page, fleet: InMemoryFleet, workers: Any) -> None:
    fleet.push("stt-worker", {"headers": {"x": "1", "gone": "1"}, "extra": {"a": {"b": 1}}})
    expect(control(page, "headers.x")).to_have_value("1")
    control(page, "headers.x").fill("mine")
    page.get_by_role("button", name="Remove headers.gone").click()
    control(page, "traits.humor").fill("1")
    control(page, "extra").fill('{"a": {"b": 2}}')
    theirs = {"headers.x": "2", "headers.y": "2", "headers.token": "open-sesame", "traits.new": BIG, "extra.a.c": [BIG]}
    fleet.push("stt-worker", theirs)
    for key in ("headers.x", "extra"):
        row(page, key).get_by_role("button", name="Keep mine").click()
    push_and_wait(page)
    assert workers.current.headers == {"x": "mine", "y": "2", "token": "open-sesame"}
    assert workers.current.traits == {"humor": 1, "id": BIG, "10": 1, "new": BIG}
    assert workers.current.extra == {"a": {"b": 2, "c": [BIG]}}


@pytest.mark.parametrize(("width", "scheme"), SCREENS)
def test_boolean_entries_are_switches(page: Page, workers: Any, width: int, scheme: str) -> None:
    set_screen(page, width, scheme)
    expect(page.get_by_role("switch", name="flags.search")).to_be_checked()
    page.get_by_role("switch", name="flags.new_cart").press("Space")
    page.get_by_label("New entry in flags").press_sequentially("chat\n")
    expect(page.get_by_role("switch", name="flags.chat")).to_be_focused()
    for _ in "Discard", "Details", "the switch above":
        page.keyboard.press("Shift+Tab")
    page.keyboard.press("Space")
    push_and_wait(page)
    assert workers.current.flags == {"new_cart": True, "search": False, "chat": False}


@pytest.mark.parametrize(("width", "scheme"), SCREENS)
def test_a_list_of_urls_uses_the_whole_row(page: Page, workers: Any, width: int, scheme: str) -> None:
    set_screen(page, width, scheme)
    field = control(page, "origins")
    assert field.bounding_box()["width"] > 0.8 * row(page, "origins").bounding_box()["width"]
    field.press("Control+End")
    page.keyboard.type("\nb")
    push_and_wait(page)
    assert workers.current.origins[1:] == ["https://admin.example.com", "b"]
