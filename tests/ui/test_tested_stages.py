"""The page shows what the stages of its server's rollouts have tested."""

from contextlib import suppress

import httpx
from playwright.sync_api import expect

from tars_settings import Settings
from tars_settings.fleet.queries import ping
from tars_settings.fleet.rollout import canaries
from tars_settings.ui import create_app
from tests.support.waiting import wait_until
from tests.support.web import serve_app

SUBJECT = "<b>messages</b>"


class Api(Settings, service="api"):
    rate: int = 1


def test_a_passed_an_untested_and_a_failed_stage(tars_fleet, new_tab, monkeypatch):
    def serve_and_ping(*arguments):
        with suppress(ZeroDivisionError), busy.track(SUBJECT):
            1 / busy.current.rate
        return ping(*arguments)

    def roll_out(rate, canary):
        body = {"scope": "api", "values": {"rate": rate}, "canary": canary, "bake_s": 0, "require_work": False}
        httpx.post(f"{address}/api/rollout", json=body).raise_for_status()

    busy = tars_fleet.join(Api, instance="busy")
    with tars_fleet.join(Api, instance="idle").track("requests"):
        pass
    monkeypatch.setattr(canaries, "ping", serve_and_ping)
    page = new_tab()
    with serve_app(create_app(tars_fleet, lambda _: "ann")) as address:
        page.goto(f"{address}/#api")
        roll_out(2, ["busy", "idle"])
        completion = page.locator(".rollout-completion")
        expect(completion).to_contain_text(f"busy: 2 {SUBJECT}, 0 failed. idle: no traffic.")
        expect(completion.locator(".warning")).to_have_text("no traffic")

        wait_until(lambda: not tars_fleet.snapshot().overrides("api"))  # The stages end after the promotion.
        roll_out(0, ["busy"])
        expect(page.locator(".rollout-failure")).to_contain_text(f"{SUBJECT}: 1 of 1 failed or hung in this stage")
        expect(page.locator("main b")).to_have_count(0)
        page.get_by_role("link", name="History", exact=True).click()
        expect(page.get_by_role("main")).to_contain_text(f"busy (2 {SUBJECT}, 0 failed), then idle (no traffic)")


def test_a_stage_that_has_counted_nothing_is_marked_as_untested(tars_fleet, new_tab):
    tars_fleet.join(Api, instance="silent")
    page = new_tab()
    with serve_app(create_app(tars_fleet, lambda _: "ann")) as address:
        page.goto(f"{address}/#api")
        body = {"scope": "api", "values": {"rate": 2}, "canary": ["silent"], "bake_s": 0}
        httpx.post(f"{address}/api/rollout", json=body).raise_for_status()
        completion = page.locator(".rollout-completion")
        expect(completion).to_be_visible()
        wait_until(lambda: not tars_fleet.snapshot().overrides("api"))
        assert completion.locator(".warning").all_inner_texts() == ["no work counted"]
