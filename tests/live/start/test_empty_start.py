"""A start on the defaults says so, once. A start on the cache does not."""

import pytest

from tars_settings import Settings, fetch, join
from tars_settings.integrations.wsgi import SettingsMiddleware
from tars_settings.live import live
from tests.support.worker_internals import forget_empty_starts


class App(Settings, service="app"):
    rate: int = 1


def run_script():
    return fetch(App, timeout_s=0.1).rate


def run_server(model=App):
    handle = join(model)
    SettingsMiddleware(lambda *_: [], handle)
    handle.close()
    return handle.current.rate


def fetch_and_run_server():
    return run_server(fetch(App, timeout_s=0.1))


@pytest.fixture(params=[run_script, run_server, fetch_and_run_server])
def start(request, monkeypatch, caplog):
    """Starts the application as a new process would, and returns its value and the number of warnings."""
    monkeypatch.setattr(live, "MAX_STARTUP_WAIT_S", 0.1)
    monkeypatch.setattr(live, "CACHED_WAIT_S", 0.1)

    def start():
        forget_empty_starts(monkeypatch)
        caplog.clear()
        return request.param(), caplog.text.count("app starts without pushed values")

    return start


@pytest.fixture(params=["outage", "kill switch"])
def cut_off(request, fleet, monkeypatch):
    return fleet.broker.kill if request.param == "outage" else lambda: monkeypatch.setenv("TARS_SETTINGS_FOLLOW", "no")


def push_rate(fleet):
    with fleet.operator() as operator:
        operator.push("app", {"rate": 7}, force=True)


def test_each_start_of_a_new_host_warns_once(fleet, start, cut_off):
    push_rate(fleet)
    cut_off()
    assert [start(), start()] == [(1, 1), (1, 1)]


def test_the_cache_of_another_service_does_not_count(fleet, start, cut_off):
    class Other(Settings, service="other"):
        size: int = 1

    push_rate(fleet)
    with fleet.operator() as operator:
        operator.push("_all", {"size": 2}, force=True)
    assert fetch(Other, timeout_s=60).size == 2
    cut_off()
    assert start() == (1, 1)


@pytest.mark.parametrize("is_pushed", [True, False])
def test_a_host_that_has_read_the_fleet_does_not_warn(fleet, start, cut_off, is_pushed, caplog):
    if is_pushed:
        push_rate(fleet)
    rate = fetch(App, timeout_s=60).rate
    assert not caplog.messages
    cut_off()
    assert start() == (rate, 0)
