"""A value that people type on the page is the value that the workers use."""

from collections.abc import Iterator
from datetime import timedelta
from typing import Any, Literal

import pytest
from playwright.sync_api import Page, expect
from pydantic import Field, SecretStr

from tars_settings import Fleet, Settings
from tests.support.fleets import BrokerFleet, WorkerProcess
from tests.support.waiting import wait_until
from tests.ui.actions import (
    control,
    push,
    push_button,
    row,
)


class SttSettings(Settings, service="stt-worker"):
    """Defaults that a browser could change."""

    version: str = "1.10"
    name: str | None = "null"
    greeting: str = "שלום"
    gain: float = 1.0
    pause_s: float = Field(30, ge=1, le=3600)
    limit: int | None = 2**53 + 1
    silence: timedelta = timedelta(hours=1, minutes=30)
    rotation: timedelta = timedelta(days=365)
    offset: timedelta = timedelta(seconds=-90)
    words: list[str] = ["hey, tars", "computer"]
    phrase: list[str] = ["hey, tars"]
    sizes: list[int] = []
    ids: dict[str, int] = {"id": 2**53 + 1}
    model: Literal["null", "small"] | None = "null"
    token: SecretStr | None = None
    loud: bool | None = None


@pytest.fixture(scope="module")
def workers(fleet: BrokerFleet) -> Iterator[dict[str, WorkerProcess]]:
    worker = WorkerProcess(fleet, SttSettings, fleet.environment("kitchen"))
    wait_until(lambda: worker.state.status.state == "ready")
    yield {"kitchen": worker}
    worker.kill()


@pytest.fixture(autouse=True)
def _defaults(ben: Fleet) -> None:
    """Begin each test without pushed values."""
    ben.refresh()
    if keys := [assignment.key for assignment in ben.assignments("stt-worker")]:
        ben.push("stt-worker", unset=keys)


def type_(page: Page, key: str, text: str) -> None:
    """Replace the text of a field as a person does: `fill` would go around the keyboard."""
    control(page, key).focus()
    page.keyboard.press("Control+a")
    page.keyboard.press("Delete")
    page.keyboard.type(text)


def push_and_read(page: Page, workers: dict[str, WorkerProcess]) -> dict[str, Any]:
    push(page)
    expect(page.get_by_role("status")).to_contain_text("1 of 1 worker applied it")
    return workers["kitchen"].state.settings


def test_a_typed_text_means_the_same_as_on_the_command_line(page: Page, workers: dict[str, WorkerProcess]) -> None:
    texts = {
        "version": ("2", "2"),
        "gain": (".5", 0.5),
        "silence": ("10m", timedelta(minutes=10)),
        "rotation": ("PT10M", timedelta(minutes=10)),
        "offset": ("-1.5", timedelta(seconds=-1.5)),
        "words": ("a, b", ["a, b"]),
        "phrase": ("a, b\nc\n", ["a, b", "c"]),
        "sizes": ("1\n2", [1, 2]),
        "ids": ('{"id": 9007199254740995}', {"id": 2**53 + 3}),
    }
    page.get_by_label("JSON, ids").click()
    for key, (text, _) in texts.items():
        type_(page, key, text)
    expect(page.get_by_role("form")).to_contain_text('offset "-PT1M30S" (default) → "-PT1.5S"')
    settings = push_and_read(page, workers)
    assert {key: settings[key] for key in texts} == {key: value for key, (_, value) in texts.items()}


def test_a_refusal_shows_an_accepted_spelling_before_anything_is_pushed(page: Page) -> None:
    errors = {
        "gain": ("1,234", "must be a number such as 0.5, not '1,234'"),
        "silence": ("soon", "must be a duration such as 10m or PT10M, not 'soon'"),
        "sizes": ("[1", "item 1 must be an integer"),
        "ids": ("5", 'must be an object such as {"a": 1}'),
    }
    page.get_by_label("JSON, ids").click()
    for key, (text, error) in errors.items():
        type_(page, key, text)
        expect(row(page, key)).to_contain_text(error)
        expect(page.get_by_role("form")).to_contain_text(error)
        expect(page.get_by_role("form")).to_contain_text(f"(see {key})")
        expect(push_button(page)).to_be_disabled()
        page.get_by_role("button", name=f"Discard the change to {key}").click()


def test_no_value_differs_from_an_empty_text(page: Page, workers: dict[str, WorkerProcess]) -> None:
    type_(page, "limit", "")
    type_(page, "name", "")
    control(page, "model").select_option("no value")
    expect(page.get_by_role("form")).to_contain_text('"null" (default) → ""+limit 9007199254740993 (default) → null')
    settings = push_and_read(page, workers)
    assert (settings["name"], settings["limit"], settings["model"]) == ("", None, None)
    page.get_by_role("button", name="Set name to no value").click()
    assert push_and_read(page, workers)["name"] is None


def test_a_shown_text_means_the_value_again(page: Page, workers: dict[str, WorkerProcess], ben: Fleet) -> None:
    defaults = SttSettings().model_dump(exclude={"loud", "model", "token"})
    page.get_by_label("JSON, ids").click()
    texts = {key: control(page, key).input_value() for key in defaults}
    for key, text in texts.items():
        control(page, key).fill("5")
        control(page, key).fill(text)
    expect(page.get_by_role("form")).to_have_count(0)
    others = {"version": "", "name": "", "greeting": "", "gain": 0, "limit": 0, "words": [], "phrase": [], "ids": {}}
    ben.push("stt-worker", others | {"silence": 0, "rotation": 0, "offset": 0, "sizes": [1]})
    expect(control(page, "sizes")).to_have_value("1")
    for key, text in texts.items():
        control(page, key).fill(text)
    settings = push_and_read(page, workers)
    assert {key: settings[key] for key in defaults} == defaults


def test_a_pasted_key_keeps_its_lines(page: Page, workers: dict[str, WorkerProcess]) -> None:
    key = "-----BEGIN PRIVATE KEY-----\nMC4CAQ\n-----END PRIVATE KEY-----\n"
    for name in ("token", "version"):
        control(page, name).fill("")
        page.keyboard.insert_text(key)
    settings = push_and_read(page, workers)
    assert (settings["token"].get_secret_value(), settings["version"]) == (key, key)


def test_a_slider_has_round_values_between_the_limits(page: Page) -> None:
    slider = page.get_by_role("slider", name="pause_s")
    for key, value in {"ArrowRight": "40", "Home": "1", "End": "3600"}.items():
        slider.press(key)
        expect(control(page, "pause_s")).to_have_value(value)


def test_enter_does_not_lengthen_a_text_of_one_line(page: Page) -> None:
    type_(page, "version", "2\n")
    expect(control(page, "version")).to_have_value("2")
    page.keyboard.press("Shift+Enter")
    page.keyboard.type("3\n4")
    expect(control(page, "version")).to_have_value("2\n3\n4")


def test_the_new_value_stands_on_the_right_of_the_old_one(page: Page) -> None:
    type_(page, "greeting", "תודה")
    form = page.get_by_role("form")
    expect(form.locator("ins")).to_have_text(['"תודה"'])
    old, new = (form.get_by_text(f'"{text}"').bounding_box() for text in ("שלום", "תודה"))
    assert old
    assert new
    assert old["x"] + old["width"] < new["x"]


def test_a_switch_that_can_have_no_value_offers_all_three(page: Page, workers: dict[str, WorkerProcess]) -> None:
    expect(control(page, "loud").get_by_role("option")).to_have_text(["no value", "on", "off"])
    control(page, "loud").select_option("off")
    assert push_and_read(page, workers)["loud"] is False


def test_the_history_shows_each_changed_part_of_a_dict(page: Page, ben: Fleet) -> None:
    ben.push("stt-worker", {"ids": {"id": 2**53 + 1, "old": 1}})
    ben.push("stt-worker", {"ids": {"id": 2**53 + 3, "new": 1}}, reason="renumbered")
    page.get_by_role("link", name="History of").click()
    entry = page.locator(".entry").filter(has_text="renumbered")
    for text in (f"ids.id {2**53 + 1} → {2**53 + 3}", "−ids.old 1", "+ids.new 1"):  # noqa: RUF001
        expect(entry).to_contain_text(text)


def test_the_review_shows_reordered_lines(page: Page) -> None:
    control(page, "words").fill("computer\nhey, tars\nrobot")
    lines = page.get_by_role("form").locator(".diff > li")
    expect(lines).to_have_text(['+words[2] "robot"', '~words[1] "computer" moved from index 1 to 0'])
