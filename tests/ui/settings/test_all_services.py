"""Settings that several services have."""

from collections.abc import Iterator

import pytest
from playwright.sync_api import Page, expect
from pydantic import Field

from tars_settings import Settings, join
from tars_settings.testing import InMemoryFleet
from tars_settings.ui import create_app
from tests.support.web import serve_app
from tests.ui.actions import (
    control,
    push,
    row,
)


class SttSettings(Settings, service="stt-worker"):
    """Recognises speech."""

    temperature: float = Field(0.0, ge=0, le=1, description="Randomness of the decoder")
    keep_text: bool = True
    language: str = "de"


class LlmSettings(Settings, service="llm-worker"):
    """Answers."""

    temperature: float = Field(0.8, ge=0, le=2, description="Randomness of the answers")
    keep_text: bool = False
    language: str = "de"


@pytest.fixture(scope="module")
def workers() -> Iterator[InMemoryFleet]:
    with InMemoryFleet() as fleet, join(SttSettings) as stt, join(LlmSettings) as llm:
        stt.wait_until_ready()
        llm.wait_until_ready()
        yield fleet


@pytest.fixture(scope="module")
def address(workers: InMemoryFleet) -> Iterator[str]:
    with serve_app(create_app(workers, lambda _: "ann")) as address:
        yield address


def test_what_services_do_not_have_in_common_is_not_shown_as_the_value_of_all(
    page: Page, workers: InMemoryFleet
) -> None:
    page.get_by_role("link", name="All services").first.click()
    expect(row(page, "language")).to_contain_text("In llm-worker, stt-worker")
    expect(control(page, "language")).to_have_value("de")
    temperature = control(page, "temperature")
    expect(temperature).to_have_value("")
    expect(temperature).to_have_attribute("placeholder", "different")
    expect(row(page, "temperature")).not_to_contain_text("Randomness")
    expect(control(page, "keep_text").locator("option:checked")).to_have_text("different")
    temperature.fill("0.5")
    control(page, "keep_text").select_option("off")
    push(page)
    expect(page.get_by_role("status")).to_contain_text("2 of 2 workers applied it")
    assert workers.values("_all") == {"temperature": 0.5, "keep_text": False}
    row(page, "temperature").get_by_role("button", name="Reset").click()
    push(page)
    expect(temperature).to_have_value("")
