"""A push shares the outcome of the call that a starting server makes for its values."""

import pytest

from tars_settings import join
from tars_settings.integrations.wsgi import SettingsMiddleware
from tests.support.slow_loads import Stt, damage, has_begun, hold, loaded, release, swap_model
from tests.support.waiting import wait_until


@pytest.fixture
def app(fleet, operator, set_runtime, slow_loads, monkeypatch):
    """A server on a new host, which has read the default model, and is now loading the pushed one."""
    set_runtime(fleet.broker.url, callback_wait_s=0.01)
    monkeypatch.setattr("tars_settings.live.live.MAX_STARTUP_WAIT_S", 60)
    monkeypatch.setattr("tars_settings.live.live.CACHED_WAIT_S", 60)
    operator.push("stt", {"model": "base"}, force=True)
    hold("base")
    assert Stt().model == "tiny"
    live = join(Stt)
    live.on_change(swap_model, "model")
    try:
        app = SettingsMiddleware(lambda _environ, _start_response: [], live)
        wait_until(lambda: has_begun("base") and follow(operator).running)
        yield app
    finally:
        live.close()


def follow(operator):
    return operator.follow_push("stt", operator.last_epoch("stt"))


def test_a_push_is_running_until_the_first_values_have_loaded(operator, app):
    assert operator.push("stt", {"model": "base"}).running
    release("base")
    wait_until(lambda: not follow(operator).running)
    assert (follow(operator).summary, loaded()) == ("1 of 1 worker applied it", ["base"])


def test_a_push_fails_only_if_the_repeated_call_raises_too(operator, app):
    damage("base")
    release("base")
    wait_until(lambda: not follow(operator).running)
    assert not follow(operator).failed
    app({"REQUEST_METHOD": "GET", "PATH_INFO": "/"}, lambda *_: None)
    wait_until(lambda: follow(operator).failed)
    assert (operator.push("stt", {"model": "base"}).applied, loaded()) == ((), [])
