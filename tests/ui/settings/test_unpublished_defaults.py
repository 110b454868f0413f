"""Settings whose defaults the workers do not publish."""

import os
from collections.abc import Iterator
from typing import Literal
from unittest.mock import patch

import pytest
from playwright.sync_api import Page, expect
from pydantic import BaseModel, Field, SecretStr

from tars_settings import Live, Settings
from tars_settings.testing import InMemoryFleet
from tars_settings.ui import create_app
from tests.support.waiting import wait_until
from tests.support.web import serve_app
from tests.ui.actions import assert_accessible, control, push, row

MARK = "workers may hold more entries"
WARNING = "This replaces the whole default"


class Tls(BaseModel):
    verify: bool = True


class Cache(BaseModel):
    size: int = 1
    paths: list[str] = Field(default_factory=list)


class SttSettings(Settings, service="stt-worker"):
    quotas: dict[str, int] = Field(default_factory=lambda: {"free": 10})
    words: list[str] = Field(default_factory=list)
    mirrors: list[str] = Field(default_factory=lambda: ["eu", "us"])
    formats: list[Literal["wav", "ogg"]] = Field(default_factory=lambda: ["wav"])
    threads: int = Field(default_factory=lambda: 4)
    tls: Tls = Field(default_factory=lambda: Tls(verify=True))
    cache: Cache | None = None
    flags: dict[str, bool] = Field(default_factory=dict)
    channels: set[Literal["voice", "chat"]] = Field(default_factory=set)
    gain: int = Field(default_factory=lambda: 9, ge=0, le=10)
    mode: Literal["fast", "exact"] = Field(default_factory=lambda: "exact")
    is_indoors: bool
    proxy: str | None = None
    api_key: SecretStr | None = None


class TtsSettings(Settings, service="tts-worker"):
    gain: int = Field(2, ge=0, le=10)
    is_indoors: bool = False
    flags: dict[str, bool] = Field(default_factory=lambda: {"ssml": True})
    mode: Literal["fast", "exact"] = Field(default_factory=lambda: "fast")


@pytest.fixture(scope="module")
def workers() -> Iterator[InMemoryFleet]:
    with InMemoryFleet() as fleet:
        yield fleet


@pytest.fixture(scope="module")
def live(workers: InMemoryFleet) -> Live[SttSettings]:
    workers.join(TtsSettings)
    with patch.dict(os.environ, IS_INDOORS="true"):
        return workers.join(SttSettings)


@pytest.fixture(scope="module")
def address(workers: InMemoryFleet, live: Live[SttSettings]) -> Iterator[str]:
    with serve_app(create_app(workers, lambda _: "ann")) as address:
        yield address


def test_a_default_from_a_factory_is_not_shown_as_no_value(page: Page) -> None:
    expect(control(page, "words")).to_have_attribute("placeholder", "empty")
    expect(control(page, "mirrors")).to_have_attribute("placeholder", "computed")
    expect(control(page, "threads")).to_have_attribute("placeholder", "computed")
    expect(row(page, "formats")).to_contain_text("computed")
    expect(control(page, "proxy")).to_have_attribute("placeholder", "no value")
    expect(control(page, "api_key")).not_to_have_attribute("placeholder", "computed")


def test_no_control_suggests_a_value_that_the_worker_does_not_hold(page: Page, live: Live[SttSettings]) -> None:
    held = live.current
    assert (held.is_indoors, held.gain, held.mode, held.formats) == (True, 9, "exact", ["wav"])
    expect(control(page, "is_indoors").locator("option:checked")).to_have_text("set locally")
    expect(control(page, "mode").locator("option:checked")).to_have_text("computed")
    expect(control(page, "formats").get_by_role("button", name="wav")).to_have_attribute("aria-pressed", "mixed")
    expect(control(page, "channels").get_by_role("button", pressed=False)).to_have_count(2)
    expect(row(page, "gain").get_by_role("slider")).to_have_count(0)
    assert_accessible(page)


def test_all_services_shows_no_default_that_only_one_of_them_has(page: Page) -> None:
    page.get_by_role("link", name="All services").first.click()
    expect(control(page, "gain")).to_have_attribute("placeholder", "different")
    expect(control(page, "is_indoors").locator("option:checked")).to_have_text("different")
    expect(control(page, "mode").locator("option:checked")).to_have_text("computed")
    expect(control(page, "flags")).to_have_attribute("placeholder", "computed")


def test_an_empty_dict_has_its_entry_rows(page: Page, workers: InMemoryFleet, live: Live[SttSettings]) -> None:
    control(page, "New entry in flags").press_sequentially("chat\n")
    page.get_by_role("switch", name="flags.chat").check()
    expect(row(page, "flags")).not_to_contain_text(WARNING)
    push(page)
    wait_until(lambda: live.current.flags == {"chat": True})
    assert list(workers.history("stt-worker")[0].values) == ["flags.chat"]
    expect(page.get_by_label("Reset to {}, flags")).to_be_visible()
    expect(page.get_by_label("Remove flags.chat")).to_be_visible()
    expect(row(page, "flags")).not_to_contain_text(MARK)


def test_a_field_has_its_default_only_once_its_model_exists(page: Page, workers: InMemoryFleet) -> None:
    expect(control(page, "cache.paths")).to_have_attribute("placeholder", "no value")
    workers.push("stt-worker", {"cache.size": 2})
    expect(control(page, "cache.paths")).to_have_attribute("placeholder", "empty")


def test_a_computed_boolean_is_neither_on_nor_off_until_it_is_pushed(page: Page, live: Live[SttSettings]) -> None:
    expect(control(page, "tls.verify").locator("option:checked")).to_have_text("computed")
    control(page, "tls.verify").select_option("false")
    push(page)
    wait_until(lambda: live.current.tls.verify is False)
    expect(page.get_by_role("switch", name="tls.verify")).not_to_be_checked()


def test_only_an_edit_that_drops_unseen_items_has_a_warning(page: Page) -> None:
    for key in ("words", "threads", "mirrors"):
        control(page, key).fill("8")
    expect(row(page, "mirrors")).to_contain_text(WARNING)
    expect(page.get_by_text(WARNING)).to_have_count(1)


def test_a_reset_leads_back_to_the_computed_default(
    page: Page, workers: InMemoryFleet, live: Live[SttSettings]
) -> None:
    workers.push("stt-worker", {"mirrors": ["asia"]})
    page.get_by_role("button", name="Reset mirrors").click()
    expect(control(page, "mirrors")).to_have_attribute("placeholder", "computed")
    push(page)
    wait_until(lambda: live.current.mirrors == ["eu", "us"])


def test_pushed_entries_are_marked_until_the_whole_dict_is_pushed(page: Page, workers: InMemoryFleet) -> None:
    workers.push("stt-worker", {"quotas.trial": 1})
    expect(row(page, "quotas").get_by_text(MARK)).to_be_visible()
    expect(page.get_by_label("Reset quotas.trial")).to_be_visible()
    workers.push("stt-worker", {"quotas": {"trial": 1}})
    expect(row(page, "quotas")).not_to_contain_text(MARK)
