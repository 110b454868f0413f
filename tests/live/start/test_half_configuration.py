"""Half a fleet configuration is an error, because the program would run on its defaults."""

import pytest

from tars_settings import ConfigurationError, Settings, fetch, join


class App(Settings, service="app"):
    rate: int = 1


def construct():
    return App().rate


def run_script():
    return fetch(App).rate


def run_worker():
    with join(App) as live:
        return live.current.rate


@pytest.fixture(autouse=True)
def _cached(tars_fleet):
    tars_fleet.push("app", {"rate": 7}, force=True)
    fetch(App)


@pytest.mark.parametrize("start", [construct, run_script, run_worker])
@pytest.mark.parametrize(
    ("key", "message"),
    [("", "FLEET_KEY is not: .* keys worker app.* empty TARS_SETTINGS_BROKER"), ("./absent.key", "cannot be read")],
    ids=["no key", "no key file"],
)
def test_a_broker_needs_a_usable_key_unless_it_is_cleared(monkeypatch, start, key, message):
    monkeypatch.setenv("TARS_SETTINGS_FLEET_KEY", key)
    with pytest.raises(ConfigurationError, match=message):
        start()
    monkeypatch.setenv("TARS_SETTINGS_BROKER", "")
    assert start() == 1


@pytest.mark.parametrize("start", [run_script, run_worker])
def test_a_key_alone_is_enough_only_to_read_the_cache(monkeypatch, start):
    monkeypatch.delenv("TARS_SETTINGS_BROKER")
    with pytest.raises(ConfigurationError, match=r"BROKER is not: .* empty TARS_SETTINGS_BROKER"):
        start()
    assert construct() == 7
