"""A worker logs it if operators cannot read its whole class."""

import pytest
from pydantic import BaseModel

from tars_settings import Settings


class Audio(BaseModel):
    gain: int = 1
    device: str = ""


class App(Settings, service="app"):
    rate: int = 1
    audio: Audio = Audio()


@pytest.mark.parametrize(("limit", "warnings"), [(3, 0), (2, 1)])
def test_too_many_settings_are_logged_once_and_raise_no_alarm(tars_fleet, monkeypatch, caplog, limit, warnings):
    monkeypatch.setattr("tars_settings.settings.schema_builder.MAX_SETTINGS", limit)
    live = tars_fleet.join(App)
    tars_fleet.push("app", {"rate": 2})
    assert caplog.text.count(f"cannot see all settings of App: it has 3, and the limit is {limit}") == warnings
    assert live.current.rate == 2
    assert not live.status.problems


def test_a_schema_that_is_too_large_to_decompress_is_logged(tars_fleet, caplog):
    class Wordy(Settings, service="app"):
        prompt: str = "word " * 200_000

    tars_fleet.join(Wordy)
    assert not tars_fleet.snapshot("app").schema("app").properties
    assert caplog.text.count("operators cannot see the settings of Wordy") == 1
    assert "the limit is 1000000" in caplog.text
