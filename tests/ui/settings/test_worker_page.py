"""The page of a worker says so if its fields do not show that worker's own values."""

import os
from unittest.mock import patch

from playwright.sync_api import Page, expect

from tars_settings import join
from tars_settings.testing import InMemoryFleet
from tars_settings.ui import create_app
from tars_settings.ui.views.page_state import describe_page
from tests.support.waiting import wait_until
from tests.support.web import serve_app
from tests.ui.robot import TtsSettings


def test_the_values_of_a_silent_or_offline_worker_are_unconfirmed() -> None:
    with InMemoryFleet() as fleet:
        with patch.dict(os.environ, fleet.environment("nas")), join(TtsSettings):
            wait_until(lambda: [worker.status.state for worker in fleet.workers()] == ["ready"])
            assert not describe_page(fleet, "tts-worker@nas").unconfirmed
            assert not describe_page(fleet, "tts-worker").unconfirmed
            with patch.object(fleet, "ask", return_value={}):
                assert "has not reported its values" in describe_page(fleet, "tts-worker@nas").unconfirmed
        wait_until(lambda: "is offline" in describe_page(fleet, "tts-worker@nas").unconfirmed)


def test_the_values_of_a_frozen_worker_are_unconfirmed(tab: Page) -> None:
    with InMemoryFleet() as fleet, serve_app(create_app(fleet, lambda _: "ann")) as address:
        with patch.dict(os.environ, fleet.environment("nas")), join(TtsSettings):
            wait_until(lambda: [worker.status.state for worker in fleet.workers()] == ["ready"])
        with patch.dict(os.environ, fleet.environment("nas"), TARS_SETTINGS_FOLLOW="no"), join(TtsSettings):
            tab.goto(f"{address}/#tts-worker@nas")
            expect(tab.get_by_role("note")).to_contain_text("is frozen by TARS_SETTINGS_FOLLOW. The fields show the")
            expect(tab.get_by_label("Health")).to_contain_text("· frozen")
            tab.goto("about:blank")
