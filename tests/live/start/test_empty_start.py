"""`fetch` and the integrations never start on the defaults of a host that has not read the service's values."""

import asyncio
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

from tars_settings import BrokerError, Settings, fetch, join
from tars_settings.errors import NotReady
from tars_settings.integrations import asgi, wsgi
from tars_settings.live.run import start_steps
from tars_settings.protocol.events import Received, Subscribed
from tests.support.stalling_link import StallingLink
from tests.support.waiting import wait_until

DEFAULT, PUSHED = 1, 7


class App(Settings, service="app"):
    rate: int = DEFAULT


class Other(Settings, service="other"):
    size: int = 1


def run_script(wait_s):
    return fetch(App, timeout_s=wait_s).rate


def run_server(_wait_s):
    with closing(join(App)) as live:
        wsgi.SettingsMiddleware(lambda *_: [], live)
        return live.current.rate


def run_server_with_an_object(_wait_s):
    settings = App()
    with closing(join(settings)) as live:
        wsgi.SettingsMiddleware(lambda *_: [], live)
        return settings.rate


@pytest.fixture(params=[run_script, run_server, run_server_with_an_object])
def start(request, monkeypatch):
    """Starts the application, and returns its rate. By default, it soon gives up on the broker."""

    def start(wait_s=0.1):
        monkeypatch.setattr(start_steps, "MAX_STARTUP_WAIT_S", wait_s)
        monkeypatch.setattr(start_steps, "CACHED_WAIT_S", 0.1)
        return request.param(wait_s)

    return start


@pytest.fixture(params=["outage", "lost data", "kill switch"])
def cut_off(request, fleet, monkeypatch):
    return {
        "outage": fleet.broker.kill,
        "lost data": lambda: fleet.broker.restart(empty=True),
        "kill switch": lambda: monkeypatch.setenv("TARS_SETTINGS_FOLLOW", "no"),
    }[request.param]


def push(fleet, scope, **values):
    with fleet.operator() as operator:
        operator.push(scope, values, force=True)


def test_a_new_host_refuses_each_start_and_names_a_way_out(fleet, start, cut_off, monkeypatch, caplog):
    push(fleet, "app", rate=PUSHED)
    cut_off()
    for _ in range(2):
        with pytest.raises(BrokerError, match=r"cannot read the settings of app.* set an empty TARS_SETTINGS_BROKER"):
            start()
    assert "may be stale" not in caplog.text
    monkeypatch.setenv("TARS_SETTINGS_BROKER", "")
    assert start() == DEFAULT


@pytest.mark.parametrize("cut_off", ["outage", "kill switch"], indirect=True)
def test_neither_another_service_nor_a_plain_join_counts_as_a_read(fleet, start, cut_off):
    push(fleet, "app", rate=PUSHED)
    push(fleet, "_all", size=2)
    assert fetch(Other, timeout_s=60).size == 2
    cut_off()
    with join(App) as live:
        assert (App().rate, live.current.rate) == (DEFAULT, DEFAULT)
    with pytest.raises(BrokerError):
        start()


@pytest.mark.parametrize("rate", [PUSHED, DEFAULT], ids=["pushed", "nothing pushed"])
def test_a_host_that_has_started_once_needs_no_broker(fleet, start, cut_off, rate):
    if rate == PUSHED:
        push(fleet, "app", rate=PUSHED)
    assert start(wait_s=60) == rate
    cut_off()
    assert start() == rate


def start_without_the_last_journal(fleet, start):
    """Start on a link that loses the instance's journal, and the acknowledgement that would end the read."""
    link, lost = StallingLink(), []

    def loses(event):
        if isinstance(event, Received) and "/app@pi-3/" in event.topic:
            lost.append(event)
            return True
        return isinstance(event, Subscribed) and len(event.topics) > 1

    link.loses = loses
    with link.installed(fleet.broker.url), ThreadPoolExecutor() as pool:
        result = pool.submit(start, wait_s=2)
        wait_until(lambda: lost or result.done())
        link.skip_until(result.done)
        return result.result()


def test_a_partial_first_read_is_refused_and_does_not_count_at_the_next_start(fleet, start):
    push(fleet, "app", rate=PUSHED - 1)
    push(fleet, "app@pi-3", rate=PUSHED)
    with pytest.raises(BrokerError, match="cannot read the settings of app"):
        start_without_the_last_journal(fleet, start)
    fleet.broker.stop()
    with pytest.raises(BrokerError, match="cannot read the settings of app"):
        start()
    fleet.broker.start()
    assert start(wait_s=10) == PUSHED
    assert start_without_the_last_journal(fleet, start) == PUSHED


def test_a_worker_caches_its_values_once_it_has_completed_a_partial_first_read(fleet):
    push(fleet, "app", rate=PUSHED)
    link = StallingLink()
    link.loses = lambda event: isinstance(event, Subscribed) and len(event.topics) > 1
    with link.installed(fleet.broker.url), join(App) as live:
        link.skip_until(lambda: live.current.rate == PUSHED)
        link.loses = lambda event: False
        link.skip_until(lambda: live.wait_until_ready(0))
    fleet.broker.kill()
    assert (App().rate, fetch(App).rate) == (PUSHED, PUSHED)


def test_a_refused_frozen_start_does_not_pin_the_defaults(fleet, start, monkeypatch):
    push(fleet, "app", rate=PUSHED)
    monkeypatch.setenv("TARS_SETTINGS_FOLLOW", "no")
    with pytest.raises(BrokerError, match=r"TARS_SETTINGS_FOLLOW keeps .* Start once without that variable"):
        start()
    with monkeypatch.context() as neighbour:
        neighbour.delenv("TARS_SETTINGS_FOLLOW")
        neighbour.setenv("TARS_SETTINGS_INSTANCE", "second")
        fetch(App, timeout_s=60)
    assert start() == PUSHED


def test_a_process_that_cannot_write_its_cache_remembers_what_it_has_fetched(fleet, start, tmp_path, monkeypatch):
    (tmp_path / "file").touch()
    monkeypatch.setenv("TARS_SETTINGS_STATE_DIR", str(tmp_path / "file" / "state"))
    assert start(wait_s=60) == DEFAULT
    fetch(App, timeout_s=60)
    fleet.broker.kill()
    assert start() == DEFAULT


def test_without_a_lifespan_requests_fail_until_the_broker_is_back(fleet, monkeypatch):
    async def route(*_):
        served.append(live.current.rate)

    push(fleet, "app", rate=PUSHED)
    fleet.broker.stop()
    monkeypatch.setattr(start_steps, "MAX_STARTUP_WAIT_S", 0.1)
    served = []
    with closing(join(App)) as live:
        app = asgi.SettingsMiddleware(route, live)
        for _ in range(2):
            with pytest.raises(BrokerError):
                asyncio.run(app({"type": "http"}, None, None))
        assert isinstance(live.current, NotReady)

        fleet.broker.start()
        monkeypatch.setattr(start_steps, "MAX_STARTUP_WAIT_S", 60)
        asyncio.run(app({"type": "http"}, None, None))
    assert served == [PUSHED]


def test_a_handle_that_the_application_has_started_serves_without_the_broker_and_catches_up(fleet):
    push(fleet, "app", rate=PUSHED)
    fleet.broker.stop()
    with join(App) as live:
        wsgi.SettingsMiddleware(lambda *_: [], live)
        assert live.current.rate == DEFAULT
        fleet.broker.start()
        wait_until(lambda: live.current.rate == PUSHED)
