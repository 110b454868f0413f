"""A push shares the outcome of the call that a starting server makes for its values."""

from contextlib import closing

import pytest

from tars_settings import join
from tars_settings.fleet.modes import without_callback_wait
from tars_settings.integrations.wsgi import SettingsMiddleware
from tars_settings.live.run.run import Run
from tars_settings.live.worker import LocalWorker
from tests.support.slow_loads import Stt, damage, has_begun, hold, loaded, release, swap_model
from tests.support.stalling_link import StallingLink
from tests.support.waiting import wait_until


@pytest.fixture
def app(fleet, operator, set_runtime, slow_loads, monkeypatch):
    """A server on a new host, which has read the default model, and is now loading the pushed one."""
    set_runtime(fleet.broker.url, callback_wait_s=0.01)
    monkeypatch.setattr("tars_settings.live.run.start_steps.MAX_STARTUP_WAIT_S", 60)
    monkeypatch.setattr("tars_settings.live.run.start_steps.CACHED_WAIT_S", 60)
    operator.push("stt", {"model": "base"}, force=True)
    hold("base")
    assert Stt().model == "tiny"
    live = join(Stt)
    live.on_change(swap_model, "model")

    # If the broker responded before the handle had built its first settings, the callback would get no call.
    link = StallingLink()
    link.stalls_at = lambda _: True

    def resume_and_wait(run, timeout_s, wait=Run.wait_until_ready):
        link.resume()
        return wait(run, timeout_s)

    monkeypatch.setattr(Run, "wait_until_ready", resume_and_wait)
    with link.installed(fleet.broker.url), closing(live):
        app = SettingsMiddleware(lambda _environ, _start_response: [], live)
        wait_until(lambda: has_begun("base") and follow(operator).running)
        yield app


def follow(operator):
    return operator.follow_push("stt", operator.last_epoch("stt"))


def test_a_push_is_running_until_the_first_values_have_loaded(operator, app):
    assert without_callback_wait(operator).push("stt", {"model": "base"}).running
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


def test_a_joined_object_gets_its_call_although_the_broker_responds_first(operator, slow_loads, monkeypatch):
    def wait_for_broker(worker):
        wait_until(lambda: worker.client.peer.completed_catch_ups)

    monkeypatch.setattr(LocalWorker, "wait_after_crash", wait_for_broker)
    operator.push("stt", {"model": "base"}, force=True)
    settings = Stt()
    assert settings.model == "tiny"
    live = join(settings)
    live.on_change(swap_model, "model")
    with live:
        wait_until(lambda: loaded() == ["base"])
