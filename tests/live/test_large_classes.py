"""What operators see of a class that exceeds a limit."""

import pytest
from pydantic import BaseModel, SecretStr

from tars_settings import Settings
from tests.support.command_line import Person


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


@pytest.fixture(autouse=True)
def _wait_longer(monkeypatch):
    """Such a schema takes seconds to build, so a worker could miss the fleet's timeout on a busy machine."""
    monkeypatch.setattr("tars_settings.testing.fleet.TIMEOUT_S", 100)


class Plain(Settings, service="app"):
    pin: str = ""


def declare_wordy(words):
    class Wordy(Settings, service="app"):
        prompt: str = "word " * words
        pin: SecretStr = SecretStr("")

    return Wordy


@pytest.mark.parametrize("words", [[200_000], [120_000, 130_000]], ids=["one class", "two classes together"])
@pytest.mark.parametrize("scope", ["app", "app@plain"])
def test_a_secret_stays_masked_if_its_schemas_exceed_a_megabyte(tars_fleet, tmp_path, words, scope):
    class Long(Plain):
        prompt: str = "word " * words[0]

    tars_fleet.join(Plain, instance="plain")
    tars_fleet.push("app", {"pin": "sesame"})
    if len(words) > 1:
        tars_fleet.join(Long, instance="long")
    live = tars_fleet.join(declare_wordy(words[-1]), instance="wordy")
    assert live.current.pin.get_secret_value() == "sesame"
    assert "sesame" not in Person("ann", tmp_path).type("list", scope, "pin")


def test_a_schema_that_is_too_large_to_decompress_is_published_without_its_defaults(tars_fleet):
    live = tars_fleet.join(declare_wordy(200_000))
    assert list(tars_fleet.snapshot("app").schema("app").properties) == ["prompt", "pin"]
    assert not live.status.problems
