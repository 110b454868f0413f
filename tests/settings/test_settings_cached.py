"""The migration guide's recipe for `settings_cached()`, the getter of pydantic-settings."""

import logging

from tars_settings import Settings, fetch, join
from tests.support.waiting import wait_until


def test_the_joined_object_follows_pushes_until_the_cache_is_cleared(tars_fleet, caplog):
    class App(Settings, service="app"):
        rate: int

    tars_fleet.push("app", {"rate": 2}, force=True)
    fetched = fetch(App)
    with join(App.settings_cached()) as live:
        assert live.wait_until_ready(60)
        caplog.set_level(logging.INFO, "tars_settings")
        caplog.handler.addFilter(call_getter := lambda _: bool(App.settings_cached()))
        try:
            tars_fleet.push("app", {"rate": 3})
            wait_until(lambda: "changed rate" in caplog.text)
        finally:
            caplog.handler.removeFilter(call_getter)
        assert (App.settings_cached().rate, fetched.rate) == (3, 2)

        App.settings_clear_cache()
        unjoined = App.settings_cached()
        tars_fleet.push("app", {"rate": 4})
        assert live.current.rate == 4 != unjoined.rate
