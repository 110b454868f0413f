"""What the generated intentions do not draw: a decimal comma, a pinned value and edits that cannot be merged."""

from collections.abc import Iterator

import pytest
from playwright.sync_api import Page, expect
from pydantic import SecretStr

from tars_settings import Live, Settings
from tars_settings.testing import InMemoryFleet
from tars_settings.ui import create_app
from tests.support.waiting import wait_until
from tests.support.web import serve_app
from tests.ui.actions import control, push


class AppSettings(Settings, service="app"):
    batch: int = 8
    words: list[str] = []
    weights: list[float] = []
    tokens: list[SecretStr] = []
    acl: dict[str, list[str]] = {}


Site = tuple[InMemoryFleet, Live[AppSettings]]


@pytest.fixture
def site(tab: Page) -> Iterator[Site]:
    with InMemoryFleet() as fleet, serve_app(create_app(fleet, lambda _: "ann")) as address:
        live = fleet.join(AppSettings, groups=["east"])
        tab.goto(f"{address}/#app@east")
        yield fleet, live


def test_a_line_is_one_item_and_a_group_can_pin_a_value(site: Site, tab: Page) -> None:
    fleet, live = site
    control(tab, "weights").press_sequentially("0,7")
    control(tab, "tokens").press_sequentially("a,b\nc")
    control(tab, "Details of batch").click()
    control(tab, "Set here, batch").click()
    push(tab)
    wait_until(lambda: live.current.weights == [0.7])
    assert [token.get_secret_value() for token in live.current.tokens] == ["a,b", "c"]
    fleet.push("app", {"batch": 9})
    assert live.current.batch == 8


def test_a_line_can_follow_an_only_item_with_a_comma(site: Site, tab: Page) -> None:
    fleet, live = site
    fleet.push("app@east", {"words": ["a,b"]})
    expect(control(tab, "words")).to_have_value("a,b")
    control(tab, "words").press("End")
    control(tab, "words").press_sequentially("\nc")
    push(tab)
    wait_until(lambda: live.current.words != ["a,b"])
    assert live.current.words == ["a,b", "c"]


def test_an_open_confirmation_does_not_hide_the_result_of_a_push(site: Site, tab: Page) -> None:
    fleet, _ = site
    fleet.push("app@east", {"batch": 9}, for_s=3600)
    control(tab, "Stop batch of app@east").click()
    expect(tab.get_by_role("button", name="Cancel", exact=True)).to_be_visible()
    control(tab, "words").press_sequentially("a")
    push(tab)
    expect(tab.get_by_role("button", name="Close", exact=True)).to_be_visible()


def test_an_edit_that_cannot_be_merged_cannot_be_kept(site: Site, tab: Page) -> None:
    fleet, _ = site
    control(tab, "acl").fill('{"mine": [')
    control(tab, "tokens").fill("mine")
    fleet.push("app", {"acl.theirs": ["x"], "tokens": ["theirs"]}, by="ben")
    expect(tab.get_by_role("button", name="Use theirs")).to_have_count(2)
    expect(tab.get_by_role("button", name="Keep mine")).to_have_count(0)
    control(tab, "acl").fill('{"mine": []}')
    expect(tab.get_by_role("button", name="Keep mine")).to_have_count(1)
