"""The page refuses a change that would lose something, and offers to accept the loss."""

from collections.abc import Iterator

import pytest
from playwright.sync_api import Page, expect
from pydantic import BaseModel

from tars_settings import Settings
from tars_settings.testing import InMemoryFleet
from tars_settings.ui import create_app
from tests.support.waiting import wait_until
from tests.support.web import serve_app
from tests.ui.actions import assert_accessible, control


class Backend(BaseModel):
    host: str
    timeout: int = 5


class Proxy(Settings, service="proxy"):
    backends: list[Backend] = []


@pytest.fixture
def address(tars_fleet: InMemoryFleet) -> Iterator[str]:
    app = create_app(tars_fleet, lambda _: "ann")
    with serve_app(app) as address:
        yield address
    app.state.rollouts.close()


@pytest.mark.parametrize(("strategy", "action"), [("Now", "Push to"), ("Canary first", "Start rollout")])
def test_a_misspelt_field_is_pushed_only_once_the_loss_is_accepted(
    tars_fleet: InMemoryFleet, address: str, tab: Page, strategy: str, action: str
) -> None:
    live = tars_fleet.join(Proxy, instance="kitchen")
    tab.goto(f"{address}/#proxy")
    control(tab, "backends").fill('[{"host": "a", "timout": 60}]')
    tab.get_by_role("radio", name=strategy).check()
    accept = tab.get_by_role("button", name="Accept the loss")
    expect(tab.get_by_label("Affected workers")).to_contain_text("timout")
    expect(accept).to_have_count(0)

    tab.get_by_role("button", name=action).click()
    expect(tab.get_by_label("Last push")).to_contain_text("Correct or remove the field.")
    expect(tab.get_by_label("Last push")).not_to_contain_text("strict")
    assert live.current.backends == []
    assert_accessible(tab)

    accept.click()
    wait_until(lambda: live.current.backends == [Backend(host="a")])
