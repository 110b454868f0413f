"""Looking at settings without changing them: the filter by type, and read-only access."""

from collections.abc import Iterator
from typing import Literal

import pytest
from playwright.sync_api import Page, expect
from pydantic import Field, SecretStr

from tars_settings import Live, Settings
from tars_settings.testing import InMemoryFleet
from tars_settings.ui import create_app
from tests.support.web import serve_app
from tests.ui.actions import SCREENS, assert_accessible, control, set_screen
from tests.ui.conftest import OpenPage
from tests.ui.logins import get_user


class SttSettings(Settings, service="stt-worker"):
    beams: int = Field(5, ge=1, le=10)
    threads: int | Literal["auto"] = Field(2, json_schema_extra={"advanced": True})
    is_loud: bool = False
    mode: Literal["fast", "exact"] = "fast"
    token: SecretStr | None = None
    proxy: str | None = "proxy.example"
    words: list[str] = ["hey"]
    formats: list[Literal["wav", "ogg"]] = ["wav"]
    flags: dict[str, bool] = {"search": True}


@pytest.fixture(scope="module")
def fleet() -> Iterator[InMemoryFleet]:
    with InMemoryFleet() as fleet:
        yield fleet


@pytest.fixture(scope="module")
def live(fleet: InMemoryFleet) -> Live[SttSettings]:
    live = fleet.join(SttSettings)
    fleet.push("stt-worker", {"token": "open-sesame", "beams": 7, "flags.search": False})
    return live


@pytest.fixture(scope="module")
def address(fleet: InMemoryFleet, live: object) -> Iterator[str]:
    with serve_app(create_app(fleet, lambda request: get_user(request) or "ann")) as address:
        yield address


def test_the_filter_offers_and_selects_the_types_of_the_service(page: Page) -> None:
    menu = page.get_by_label("Show", exact=True)
    expect(menu.locator("optgroup option")).to_have_text(["boolean", "choice", "integer", "list", "object", "text"])
    for name, keys in ("integer", ["beams", "threads"]), ("list", ["words", "formats"]):
        menu.select_option(name)
        expect(page.locator(".settings .name")).to_have_text(keys)
    expect(page.get_by_text("Read-only")).to_have_count(0)


@pytest.mark.parametrize(("width", "scheme"), SCREENS)
def test_a_read_only_user_sees_the_values_and_nothing_to_change_them(
    open_page: OpenPage, address: str, live: Live[SttSettings], width: int, scheme: str
) -> None:
    page = open_page(address, extra_http_headers={"user": "eva"})
    set_screen(page, width, scheme)
    expect(page.get_by_text("Read-only")).to_be_in_viewport()
    expect(control(page, "beams")).to_have_value(str(live.current.beams))
    expect(control(page, "flags.search")).to_be_checked(checked=live.current.flags["search"])
    expect(control(page, "beams")).to_have_css("border-top-color", "rgba(0, 0, 0, 0)")
    settings = page.locator(".settings .card")
    expect(settings.locator("button:enabled:not(.more)")).to_have_text(["As text", "As JSON"])
    expect(settings.locator(":is(input, select, textarea):enabled:not([readonly])")).to_have_count(0)
    assert_accessible(page)
