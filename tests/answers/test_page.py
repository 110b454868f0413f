"""page.txt has what the page shows of a small fleet, as a screen reader reads it."""

import json
import os
from collections.abc import Iterator
from pathlib import Path
from unittest.mock import patch

import pytest
from playwright.sync_api import Locator, Page, Route, expect

from tars_settings import Fleet
from tars_settings.ui.views.page_state import check_text
from tests.answers.records import compare, indent
from tests.answers.small_fleet import SmallFleet
from tests.support.web import open_browser
from tests.ui.actions import (
    control,
    push,
    row,
)

FILE = Path(__file__).parent / "page.txt"


@pytest.fixture(scope="module")
def tab(address: str) -> Iterator[Page]:
    with open_browser() as browser:
        yield browser.new_page(base_url=address)


@pytest.fixture
def page(tab: Page) -> Page:
    """The page of `stt-worker`."""
    open_service(tab)
    return tab


def open_service(page: Page) -> None:
    page.set_extra_http_headers({"X-User": "ann"})
    page.goto("about:blank")  # This forgets what was typed before.
    page.goto("/#stt-worker")
    expect(page.get_by_role("heading", level=1)).to_have_text("stt-worker")


def describe(title: str, *parts: Locator) -> str:
    return f"{title}\n{''.join(indent(part.aria_snapshot()) for part in parts)}"


def wait_for_preview(form: Locator) -> None:
    expect(form).to_be_visible()
    expect(form).not_to_contain_text("Updating")


def expect_old_epoch(route: Route) -> None:
    """Let the page push as if it did not know of the last pushes yet."""
    route.continue_(post_data=json.dumps(route.request.post_data_json | {"seen_epoch": 1}))


def test_the_page_shows_what_it_has_shown_before(page: Page) -> None:
    everything, settings = page.locator("body"), page.locator(".settings")
    form, result = page.get_by_role("form"), page.get_by_label("Last push")
    answers = [describe("A service.", everything)]

    page.goto("/#stt-worker@garage")
    expect(page.get_by_label("Workers to change")).to_have_value("stt-worker@garage")
    answers.append(describe("A worker.", everything))

    page.get_by_role("link", name="tts-worker").click()
    expect(page.get_by_role("heading", level=1)).to_have_text("tts-worker")
    answers.append(describe("A service whose only worker is offline.", everything))

    page.get_by_role("link", name="All services").first.click()
    expect(page.get_by_role("heading", level=1)).to_have_text("All services")
    answers.append(describe("All services.", everything))

    page.get_by_role("link", name="History", exact=True).click()
    page.get_by_label("Search changes").fill("slow speakers")  # Pushes of the same second have no order.
    expect(page.locator(".log .entry")).to_have_count(1)
    answers.append(describe("The history.", page.locator(".log .entry .diff"), page.locator(".entry-origin")))

    open_service(page)
    for words in ("speech gate", "speech language"):
        page.get_by_label("Search", exact=True).fill(words)
        answers.append(describe(f"A search for `{words}`.", settings))

    page.get_by_label("Search", exact=True).fill("")
    page.get_by_label("Advanced").check()
    control(page, "vad_threshold").fill("0.85")
    control(page, "beam_size").fill("11")
    page.get_by_label("Reset api_key").click()
    expect(form).to_contain_text("must be at most 10")
    wait_for_preview(form)
    rows = [row(page, key) for key in ("vad_threshold", "beam_size", "api_key")]
    answers.append(describe("Three edits. Two are not valid.", form, *rows))

    page.get_by_label("Discard the change to beam_size").click()
    control(page, "vad_threshold").fill("0.75")
    page.route("**/api/push", expect_old_epoch, times=1)
    push(page)
    expect(result.get_by_role("button", name="Close")).to_be_visible()
    wait_for_preview(form)
    answers.append(describe("A push that came too late.", result, form))

    push(page)
    expect(result.get_by_role("button", name="Roll back")).to_be_visible()
    answers.append(describe("A push that not all workers use.", result))

    open_service(page)
    answers.append(describe("After that push.", page.get_by_label("Health"), row(page, "vad_threshold")))

    control(page, "prompt").fill("robots")
    wait_for_preview(form)
    page.set_extra_http_headers({"X-User": ""})
    push(page)
    expect(page.get_by_role("alert")).to_be_visible()
    answers.append(describe("A push after the end of the login.", page.get_by_role("alert"), result))
    compare(FILE, "\n".join(answers))


def test_a_push_by_somebody_else_does_not_move_the_focus(page: Page, operators: SmallFleet) -> None:
    page.goto("/#_changes")
    button = page.get_by_role("button", name="Roll back revision 7 of stt-worker")
    button.focus()
    operators.bob.type("push", "stt-worker", "prompt=androids")
    expect(page.locator(".log")).to_contain_text("androids")
    expect(button).to_be_focused()


def test_a_person_learns_beside_the_field_what_he_may_not_change(operators: SmallFleet) -> None:
    with patch.dict(os.environ, operators.bob.environment), Fleet() as fleet:
        assert "bob may not set voice in tts-worker" in str(check_text(fleet, "tts-worker", "voice", "joe")["error"])
