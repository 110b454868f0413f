"""*Keep mine* on a dict with secrets applies the user's changes to the other operator's version."""

import json
from collections.abc import Iterator
from typing import Any

import pytest
from playwright.sync_api import Page, expect

from tars_settings import Settings
from tars_settings.testing import InMemoryFleet
from tars_settings.ui import create_app
from tests.support.web import serve_app
from tests.ui.actions import (
    control,
    push,
    row,
)

MANY = {f"n{number}": number for number in range(301)}


class SttSettings(Settings, service="stt-worker"):
    options: dict[str, Any] = {}


@pytest.fixture(scope="module")
def fleet() -> Iterator[InMemoryFleet]:
    with InMemoryFleet() as fleet:
        yield fleet


@pytest.fixture(scope="module")
def live(fleet: InMemoryFleet) -> Any:
    return fleet.join(SttSettings)


@pytest.fixture(scope="module")
def address(fleet: InMemoryFleet, live: Any) -> Iterator[str]:
    with serve_app(create_app(fleet, lambda _: "ann")) as address:
        yield address


@pytest.fixture(autouse=True)
def _defaults(fleet: InMemoryFleet, live: Any) -> None:
    if keys := [assignment.key for assignment in fleet.assignments("stt-worker") if not assignment.is_unset]:
        fleet.push("stt-worker", unset=keys)


def reveal(page: Page) -> None:
    control(page, "Show options").click()
    expect(page.get_by_label("Hide options")).to_be_visible()


def keep_mine_and_push(page: Page) -> None:
    row(page, "options").get_by_role("button", name="Keep mine").click()
    push_and_wait(page)


def push_and_wait(page: Page) -> None:
    push(page)
    expect(page.get_by_role("status")).to_contain_text("1 of 1 worker applied it")


@pytest.mark.parametrize("rest", [{"db": {"port": 1}}, MANY], ids=["nested", "long"])
def test_a_typed_dict_keeps_their_new_entries(page: Page, fleet: InMemoryFleet, live: Any, rest: Any) -> None:
    fleet.push("stt-worker", {"options": {"token": "old", "gone": 1, **rest}})
    expect(control(page, "Show options")).to_be_visible()
    control(page, "options").fill(json.dumps({"token": "mine", **rest}))
    fleet.push("stt-worker", {"options.new": 2**53 + 1, "options.password": "theirs"})
    keep_mine_and_push(page)
    assert live.current.options == {"token": "mine", "new": 2**53 + 1, "password": "theirs", **rest}


@pytest.mark.parametrize("is_hidden_again", [False, True])
def test_a_revealed_dict_keeps_their_new_secrets(
    page: Page, fleet: InMemoryFleet, live: Any, is_hidden_again: bool
) -> None:
    fleet.push("stt-worker", {"options": {"token": "old", "db": {"password": "old", "port": 1, "gone": 1}}})
    reveal(page)
    control(page, "options").fill(json.dumps({"token": "old", "db": {"password": "old", "port": 2}}))
    if is_hidden_again:
        page.get_by_label("Hide options").click()
    fleet.push("stt-worker", {"options.token": "new", "options.db.password": "new", "options.db.host": "b"})
    keep_mine_and_push(page)
    assert live.current.options == {"token": "new", "db": {"password": "new", "port": 2, "host": "b"}}


@pytest.mark.parametrize("theirs", [{"db": {"port": 1}}, MANY], ids=["nested", "long"])
def test_an_edit_whose_row_is_gone_is_not_pushed_unseen(page: Page, fleet: InMemoryFleet, theirs: Any) -> None:
    fleet.push("stt-worker", {"options": {"token": "old", "x": 1}})
    control(page, "options.x").fill("2")
    fleet.push("stt-worker", {"options": {"token": "new", "x": 1, **theirs}})
    expect(page.get_by_label("Changes to removed settings")).to_contain_text("options.x")
    expect(page.get_by_role("form")).to_have_count(0)


def test_an_entry_that_they_unset_stays_unset(page: Page, fleet: InMemoryFleet, live: Any) -> None:
    fleet.push("stt-worker", {"options.gone": 1})
    fleet.push("stt-worker", {"options.token": "old", "options.x": 1})
    control(page, "options.x").fill("2")
    fleet.push("stt-worker", unset=["options.gone"])
    expect(control(page, "options.gone")).to_have_count(0)
    push_and_wait(page)
    assert live.current.options == {"token": "old", "x": 2}


def test_a_masked_entry_is_not_overwritten_unseen(page: Page, fleet: InMemoryFleet, live: Any) -> None:
    fleet.push("stt-worker", {"options.token": "old"})
    control(page, "options.token").fill("mine")
    fleet.push("stt-worker", {"options.token": "theirs"})
    keep_mine_and_push(page)
    assert live.current.options == {"token": "mine"}


def test_a_revealed_secret_is_not_saved_with_the_edit(page: Page, fleet: InMemoryFleet) -> None:
    fleet.push("stt-worker", {"options": {"token": "open-sesame", "db": {}}})
    reveal(page)
    control(page, "options").fill('{"db": {"port": 1}}')
    fleet.push("stt-worker", {"options": {"db": {}}}, strict=False)
    expect(page.get_by_role("button", name="Keep mine")).to_be_visible()
    control(page, "options").fill('{"db": {"port": 2}}')
    page.evaluate("async () => { window.here = (await import('./state/model.js')).here; }")
    page.wait_for_function("() => here().edits.options.can_store")
    assert "open-sesame" not in page.evaluate("JSON.stringify({ ...sessionStorage })")
