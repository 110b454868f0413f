"""Generated intentions, typed key by key into the page. `tests/model/intentions/` draws and judges them.

`MODEL_PAGE_EDITS` sets their number, and `MODEL_SEED` chooses other ones.
"""

import json
import os
import re
from collections.abc import Iterator
from functools import partial
from typing import Any

import pytest
from playwright.sync_api import Locator, Page, expect

from tars_settings.testing import InMemoryFleet
from tars_settings.ui import create_app
from tests.model.intentions.trial import KEY, Trial, to_key
from tests.support.web import serve_app
from tests.ui.actions import control, push_button, undo

EDITS = int(os.environ.get("MODEL_PAGE_EDITS", "0")) or 7
HAS_REVISION = """async (epoch) => {
  const { model, pause } = await import("./state/model.js");
  dispatchEvent(new Event("refresh"));
  while (model.state.epoch < epoch) await pause(10);
}"""


def to_text(value: Any) -> str:
    return value if isinstance(value, str) else json.dumps(value)


def to_lines(value: Any) -> str | list[str]:
    return [to_text(item) for item in value] if isinstance(value, list) else to_text(value)


def fits_a_line(item: Any) -> bool:
    if isinstance(item, list):
        return all(map(fits_a_line, item))
    return to_text(item) == to_text(item).strip() and "\n" not in to_text(item)


class User:
    """Performs an intention with whichever editor the page offers."""

    def __init__(self, page: Page, trial: Trial) -> None:
        self.page, self.trial, self.intention = page, trial, trial.intention

    def button(self, name: str) -> Locator:
        return self.page.get_by_role("button", name=name, exact=True)

    def click_if_offered(self, name: str) -> bool:
        is_offered = self.button(name).count() > 0
        if is_offered:
            self.button(name).click()
        return is_offered

    def retype(self, key: str, text: str) -> None:
        control(self.page, key).press("Control+A")
        self.page.keyboard.press("Delete")
        for number, line in enumerate(text.split("\n")):
            if number:
                self.page.keyboard.press("Shift+Enter")
            self.page.keyboard.type(line)

    def edit(self) -> None:
        if self.button(f"Add an entry to {KEY}").count() and self.edit_row():
            return
        # A dict whose names are shown can be edited with its masks in place.
        needs_values = self.button(f"Show {KEY}").count() and not control(self.page, KEY).input_value()
        if (needs_values or self.trial.case.random.random() < 0.5) and self.click_if_offered(f"Show {KEY}"):
            expect(self.button(f"Hide {KEY}")).to_be_visible()
        shape = self.trial.case.shape[0]
        if shape not in ("list", "dict"):
            self.retype(KEY, to_text(self.intention.new))
        elif shape == "list" and self.button(f"As JSON, {KEY}").count() and fits_a_line(self.intention.new):
            intention = self.intention._replace(new=to_lines(self.intention.new), item=to_text(self.intention.item))
            self.retype(KEY, "\n".join(intention.apply_to(control(self.page, KEY).input_value().splitlines())))
        else:
            self.click_if_offered(f"As JSON, {KEY}")
            shown = json.loads(control(self.page, KEY).input_value())
            self.retype(KEY, json.dumps(self.intention.apply_to(shown)))

    def edit_row(self) -> bool:
        """Return whether the rows of the entries can express the intention."""
        key = to_key(self.intention.path)
        if self.intention.verb == "delete":
            return self.click_if_offered(f"Remove {key}")
        if not control(self.page, key).count():
            self.retype(f"New entry in {KEY}", self.intention.path[0])
            self.page.keyboard.press("Enter")
        self.retype(key, to_text(self.intention.new))
        return True

    def meet_colleague(self) -> None:
        scope = self.trial.edited.scope
        if self.trial.push_other_entry(is_to_group=self.trial.case.is_in_group):
            self.page.evaluate(HAS_REVISION, self.trial.fleet.last_epoch(scope))
            self.click_if_offered("Keep mine")

    def push(self) -> None:
        """Press Push, unless the page refuses. Never force, and accept no loss."""
        review = self.page.get_by_role("form", name="Your changes")
        expect(review.locator(".plan")).to_have_attribute("aria-busy", "false")
        self.trial.log.append(review.inner_text())
        if push_button(self.page).is_enabled() and not review.locator(".plan .error:not(li)").count():
            push_button(self.page).click()
            self.wait_for_result()

    def wait_for_result(self) -> None:
        result = self.page.get_by_label("Last push")
        expect(result.get_by_role("button", name="Close")).to_be_visible()
        self.trial.log.append(result.inner_text())


def perform(page: Page, address: str, trial: Trial) -> None:
    scope, user = trial.edited.scope, User(page, trial)
    page.goto(f"{address}/#{scope}")
    expect(page).to_have_title(re.compile(f"^{scope} "))
    if trial.intention.verb == "stop":
        name = f"Stop {to_key(trial.intention.path)} of {scope}"
        assert user.button(name).count(), "the temporary value has no Stop button"
        undo(page, name)
        user.wait_for_result()
        return
    user.edit()
    if trial.case.random.random() < 0.4:
        user.meet_colleague()
    user.push()


@pytest.fixture
def site() -> Iterator[tuple[InMemoryFleet, str]]:
    with InMemoryFleet(manual_clock=True) as fleet, serve_app(create_app(fleet, lambda _: "ann")) as address:
        yield fleet, address


@pytest.mark.parametrize("number", range(EDITS))
def test_the_page_does_exactly_what_the_user_meant_or_nothing(
    site: tuple[InMemoryFleet, str], tab: Page, number: int
) -> None:
    fleet, address = site
    trial = Trial(fleet, "app", f"{os.environ.get('MODEL_SEED', '')}-page-{number}", can_stop=True)
    trial.judge(partial(perform, tab, address))
