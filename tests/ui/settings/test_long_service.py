"""A service with so many settings that they have sections."""

from collections.abc import Iterator

import pytest
from playwright.sync_api import Page, expect
from pydantic import create_model

from tars_settings import Settings, join
from tars_settings.testing import InMemoryFleet
from tars_settings.ui import create_app
from tests.support.web import serve_app

KEYS = [f"{name}_{number}" for name in ("audio", "wake", "mqtt") for number in range(8)]
LongSettings = create_model("LongSettings", __base__=Settings, **dict.fromkeys(KEYS, (int, 0)))  # type: ignore[call-overload]


class SttSettings(LongSettings, service="stt-worker"):
    """Has three sections."""


@pytest.fixture(scope="module")
def workers() -> Iterator[InMemoryFleet]:
    with InMemoryFleet() as fleet, join(SttSettings) as live:
        live.wait_until_ready()
        yield fleet


@pytest.fixture(scope="module")
def address(workers: InMemoryFleet) -> Iterator[str]:
    with serve_app(create_app(workers, lambda _: "ann")) as address:
        yield address


def test_a_link_leads_to_each_section(page: Page) -> None:
    heading = page.get_by_role("heading", name="mqtt")
    expect(page.locator("section", has=heading).get_by_role("listitem")).to_have_count(8)
    expect(heading).not_to_be_in_viewport()
    page.get_by_role("link", name="mqtt 8").click()
    expect(heading).to_be_in_viewport()
