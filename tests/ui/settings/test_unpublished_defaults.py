"""A dict whose default the workers do not publish."""

from collections.abc import Iterator

import pytest
from playwright.sync_api import Page, expect
from pydantic import Field

from tars_settings import Settings
from tars_settings.testing import InMemoryFleet
from tars_settings.ui import create_app
from tests.support.web import serve_app
from tests.ui.actions import row

MARK = "workers may hold more entries"


class SttSettings(Settings, service="stt-worker"):
    quotas: dict[str, int] = Field(default_factory=lambda: {"free": 10})


@pytest.fixture(scope="module")
def workers() -> Iterator[InMemoryFleet]:
    with InMemoryFleet() as fleet:
        fleet.join(SttSettings)
        yield fleet


@pytest.fixture(scope="module")
def address(workers: InMemoryFleet) -> Iterator[str]:
    with serve_app(create_app(workers, lambda _: "ann")) as address:
        yield address


def test_pushed_entries_are_marked_until_the_whole_dict_is_pushed(page: Page, workers: InMemoryFleet) -> None:
    workers.push("stt-worker", {"quotas.trial": 1})
    expect(row(page, "quotas")).to_contain_text(MARK)
    workers.push("stt-worker", {"quotas": {"trial": 1}})
    expect(row(page, "quotas")).not_to_contain_text(MARK)
