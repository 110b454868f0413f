"""`override` changes what every object of a class contains, and nothing remains afterwards."""

from collections.abc import Iterator
from contextlib import ExitStack, suppress
from functools import lru_cache
from pathlib import Path
from queue import Queue
from typing import Any, Self

import pytest
from pydantic import AliasChoices, BaseModel, Field, FilePath, SecretStr, ValidationError, model_validator

from tars_settings import Change, Live, Settings, join
from tars_settings.testing import override


class Audio(BaseModel):
    gain: int = 1
    rate: int = 16_000


class SttSettings(Settings, service="stt-worker", env_prefix="STT_", env_nested_delimiter="__", frozen=True):
    vad_threshold: float = Field(default=0.5, ge=0, le=1)
    language: str = Field(default="en", validation_alias=AliasChoices("LANGUAGE", "STT_LANGUAGE"))
    audio: Audio = Audio(gain=5)
    api_key: SecretStr = SecretStr("")


class ServerSettings(Settings):
    host: str
    port: int = 80
    max_port: int = 100
    url: str = ""

    @model_validator(mode="after")
    def complete(self) -> Self:
        if self.port > self.max_port:
            raise ValueError("the port is too high")
        self.url = f"{self.host}:{self.port}"
        return self


@pytest.fixture(autouse=True)
def no_fleet(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("TARS_SETTINGS_BROKER", raising=False)
    monkeypatch.delenv("TARS_SETTINGS_FLEET_KEY", raising=False)


@pytest.fixture
def live() -> Iterator[Live[SttSettings]]:
    with join(SttSettings) as live:
        yield live


def test_the_values_are_stronger_than_all_sources(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("STT_VAD_THRESHOLD", "0.1")
    monkeypatch.setenv("STT_LANGUAGE", "fr")
    with override(SttSettings, vad_threshold=0.9, language="de"):
        settings = SttSettings(vad_threshold=0.2)
        assert (settings.vad_threshold, settings.language) == (0.9, "de")
    assert (settings.vad_threshold, settings.language) == (0.2, "fr"), "it was made inside, and is in use afterwards"
    assert SttSettings().vad_threshold == 0.1


def test_existing_objects_have_the_values(live: Live[SttSettings]) -> None:
    settings, child = SttSettings(), type("Child", (SttSettings,), {})()
    before = settings.model_copy()
    with override(SttSettings, vad_threshold=0.9):
        assert [each.vad_threshold for each in (settings, child, live.current)] == [0.9] * 3
        assert settings.model_dump(exclude_unset=True) == {"vad_threshold": 0.9}
    assert settings == before
    assert child.vad_threshold == live.current.vad_threshold == 0.5


@pytest.mark.parametrize("values", [{"audio.gain": 9}, {"audio": {"gain": 9}}])
def test_a_nested_key_changes_nothing_else(values: dict[str, Any], live: Live[SttSettings]) -> None:
    objects = [SttSettings(), SttSettings(audio=Audio(gain=1, rate=8000)), SttSettings(audio={"rate": 44_100})]
    with override(SttSettings, values), override(SttSettings, vad_threshold=0.9):
        assert [each.audio.rate for each in objects] == [16_000, 8000, 44_100]
        assert {each.audio.gain for each in (*objects, live.current, SttSettings())} == {9}
    with override(SttSettings, audio__gain=8):
        assert live.current.audio.gain == 8
    assert [each.audio.gain for each in objects] == [5, 1, 1]


def test_the_inner_block_wins_and_an_error_ends_it_cleanly(live: Live[SttSettings]) -> None:
    settings = SttSettings()
    with override(SttSettings, vad_threshold=0.9, language="de"):
        with suppress(ZeroDivisionError), override(SttSettings, vad_threshold=0.8):
            assert (settings.vad_threshold, settings.language) == (0.8, "de")
            assert live.current.vad_threshold == 0.8
            raise ZeroDivisionError
        assert settings.vad_threshold == live.current.vad_threshold == 0.9
    assert settings.vad_threshold == live.current.vad_threshold == 0.5


def test_what_a_test_assigned_stays(monkeypatch: pytest.MonkeyPatch) -> None:
    settings = ServerSettings(host="localhost")
    monkeypatch.setattr(settings, "max_port", 9999)
    with override(ServerSettings, host="example.org"):
        assert (settings.max_port, settings.url) == (9999, "example.org:80"), "validators compute their values again"
    assert (settings.max_port, settings.url) == (9999, "localhost:80")


def test_an_object_that_has_left_its_fleet_has_the_values() -> None:
    class AppSettings(Settings, service="app"):
        volume: int = 5

    settings = AppSettings()
    live = join(settings)
    with live:
        pass
    with override(AppSettings, volume=7):
        assert settings.volume == 7
    assert settings.volume == 5


def test_a_required_value_can_come_from_the_override() -> None:
    with override(ServerSettings, host="example.org"):
        assert ServerSettings().url == "example.org:80"
    with pytest.raises(ValidationError):
        ServerSettings()


def test_a_cached_function_that_is_first_called_inside_forgets_the_values() -> None:
    get_settings = lru_cache(SttSettings)

    @override(SttSettings, vad_threshold=0.9)
    def use() -> float:
        return get_settings().vad_threshold

    assert use() == 0.9
    assert get_settings().vad_threshold == 0.5


def test_callbacks_and_watches_see_the_change(live: Live[SttSettings]) -> None:
    seen: Queue[Change[SttSettings]] = Queue()
    live.on_change(seen.put, "vad_threshold")
    watch = live.watch("vad_threshold")
    with override(SttSettings, vad_threshold=0.9):
        for change in (next(watch), seen.get(timeout=60)):
            assert (change.old.vad_threshold, change.new.vad_threshold) == (0.5, 0.9)
    assert next(watch).new.vad_threshold == seen.get(timeout=60).new.vad_threshold == 0.5


def test_an_unknown_key_is_an_error() -> None:
    with pytest.raises(KeyError, match="vad_treshold"), override(SttSettings, vad_treshold=0.9):
        pass


def test_an_invalid_value_is_an_error_and_changes_nothing(live: Live[SttSettings]) -> None:
    with pytest.raises(ValidationError, match="less than or equal to 1"), override(SttSettings, vad_threshold=7):
        pass
    assert live.current.vad_threshold == SttSettings().vad_threshold == 0.5


def test_a_value_that_does_not_fit_the_others_of_an_object_is_an_error() -> None:
    settings = ServerSettings(host="localhost")
    with pytest.raises(ValidationError, match="the port is too high"), override(ServerSettings, port=443):
        pass
    assert settings.port == 80
    with override(ServerSettings, port=443, max_port=1000):
        assert settings.url == "localhost:443"


def test_an_object_whose_file_is_gone_disturbs_nobody(tmp_path: Path) -> None:
    class FileSettings(Settings):
        model: FilePath
        size: int = 1

    path = tmp_path / "model"
    path.touch()
    settings = FileSettings(model=path)
    path.unlink()
    with override(FileSettings, size=2):
        assert settings.model == path
    assert settings.size == 1


def test_an_assigned_value_returns_although_an_override_of_another_class_lasts_longer() -> None:
    class App(Settings):
        rate: int = 1

    settings = App()
    settings.rate = 7
    with ExitStack() as session:
        with override(App, rate=2):
            session.enter_context(override(SttSettings, vad_threshold=0.9))
            assert settings.rate == 2
        assert settings.rate == 7
