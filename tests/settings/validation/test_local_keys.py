"""The settings that a worker reports as set by its own sources."""

from operator import attrgetter
from pathlib import Path
from typing import Any

import pytest
from pydantic import AliasChoices, AliasPath, BaseModel, Field
from pydantic_settings import BaseSettings

from tars_settings import FleetSettingsSource, Settings, SettingsConfigDict
from tars_settings.limits import MAX_LOCAL_LENGTH, MAX_STATUS_ITEMS, MAX_STATUS_TEXT_LENGTH
from tars_settings.protocol.status import LocalKeys
from tars_settings.settings.model import read_local_values
from tars_settings.settings.validation.local_keys import LocalKey, assigned_keys, group_by_source
from tars_settings.settings.validation.resolution import resolve


class Audio(BaseModel):
    gain: float = 1.0
    rate: int = 16_000
    channels: int = 1


class Room(BaseModel):
    audio: Audio = Audio(rate=8000)


class Stt(Settings, service="stt-worker"):
    model_config = SettingsConfigDict(env_prefix="STT_", env_nested_delimiter="__", env_file=".env", extra="ignore")
    size: int = 0
    device: str = Field(default="", json_schema_extra={"local": True})
    audio: Audio = Audio(rate=8000)
    spare: Audio | None = None
    either: Audio | dict[str, float] = {}
    room: Room = Room()
    users: dict[str, str] = {}
    renamed: int = Field(default=0, validation_alias=AliasChoices("new", "old", AliasPath("deep", "renamed")))
    buried: int = Field(default=0, validation_alias=AliasPath("deep", "buried"))


def reported(model: type[Settings], **arguments: Any) -> list[LocalKey]:
    return resolve(model, read_local_values(model, model(**arguments)), ()).local


@pytest.mark.parametrize(
    ("arguments", "keys"),
    [
        ({}, []),
        ({"size": 0, "unknown": 1}, ["size"]),
        ({"spare": {"gain": 2}}, ["spare.gain"]),
        ({"spare": None}, ["spare"]),
        ({"audio": {"rate": 1}}, ["audio.rate"]),
        ({"users": {"an-api-key": "ann"}}, ["users"]),
        ({"either": {"gain": 2}}, ["either"]),
        ({"old": 1}, ["renamed"]),
        ({"deep": {"renamed": 1}}, ["renamed"]),
        ({"deep": {"buried": 1}}, ["buried"]),
    ],
)
def test_only_declared_field_names_are_reported(arguments: dict[str, Any], keys: list[str]) -> None:
    assert reported(Stt, **arguments) == [LocalKey(key, "argument", overridable=False) for key in keys]


def test_a_setting_is_reported_with_its_highest_source(monkeypatch: pytest.MonkeyPatch) -> None:
    Path(".env").write_text("STT_SIZE=1\nSTT_DEVICE=a\nSTT_SPARE__GAIN=2")
    monkeypatch.setenv("STT_SIZE", "2")
    assert reported(Stt, spare=None) == [
        LocalKey("spare", "argument", overridable=False),
        LocalKey("size", "environment", overridable=False),
        LocalKey("device", "dotenv file", overridable=False),
    ]


@pytest.mark.parametrize("parent", ["audio", "room.audio"])
def test_a_field_that_loses_its_default_to_a_sibling_is_indirect(parent: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv(f"STT_{parent.upper().replace('.', '__')}__GAIN", "2")
    assert reported(Stt, size=1) == [
        LocalKey("size", "argument", overridable=False),
        LocalKey(f"{parent}.gain", "environment", overridable=False),
        LocalKey(f"{parent}.rate", "environment", overridable=True, indirect=True),
    ]


def test_a_source_below_the_fleet_is_overridable_except_for_local_fields(monkeypatch: pytest.MonkeyPatch) -> None:
    class FleetFirst(Stt):
        @classmethod
        def settings_customise_sources(cls, settings_cls: Any, **sources: Any) -> tuple[Any, ...]:
            return sources["init_settings"], FleetSettingsSource(settings_cls), sources["env_settings"]

    for name in ("STT_SIZE", "STT_DEVICE", "NEW"):
        monkeypatch.setenv(name, "1")
    assert reported(FleetFirst, new=2) == [
        LocalKey("renamed", "argument", overridable=False),
        LocalKey("size", "environment", overridable=True),
        LocalKey("device", "environment", overridable=False),
    ]


def test_the_sources_of_a_nested_settings_class_are_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    class Redis(BaseSettings):
        model_config = SettingsConfigDict(env_prefix="REDIS_", env_file="redis.env")
        host: str = ""
        port: int = 0

    class Outer(Settings, service="stt-worker"):
        cache: Redis = Field(default_factory=Redis)

    Path("redis.env").write_text("REDIS_PORT=1")
    monkeypatch.setenv("redis_host", "a")
    assert [key for key in reported(Outer) if not key.indirect] == [
        LocalKey("cache.host", "environment", overridable=False),
        LocalKey("cache.port", "dotenv file", overridable=False),
    ]


def test_an_assignment_is_reported_as_the_declared_setting_that_contains_it() -> None:
    paths = [("room", "audio", "gain"), ("users", "an-api-key"), ("_private", "size"), ("audio", "extra", "gain")]
    expected = [LocalKey(key, "assignment", overridable=True) for key in ("room.audio.gain", "users", "audio")]
    assert list(assigned_keys(Stt, paths)) == expected


def test_keys_are_grouped_by_source_and_flags() -> None:
    keys = [("a", "x", False), ("b", "x", True), ("c", "x", False), ("a", "x", False), ("d", "x", True, True)]
    assert group_by_source(LocalKey(*key) for key in keys) == (
        LocalKeys("x", ("a", "c")),
        LocalKeys("x", ("b",), overridable=True),
        LocalKeys("x", ("d",), overridable=True, indirect=True),
    )
    assert group_by_source([]) == ()


@pytest.mark.parametrize("excess", [0, 1])
def test_keys_that_exceed_a_limit_of_the_status_are_not_reported(excess: int) -> None:
    sources = [LocalKey("a", str(number), False) for number in range(MAX_STATUS_ITEMS + excess)]
    long_key = [LocalKey("a" * (MAX_STATUS_TEXT_LENGTH + excess), "x", False)]
    # With its quotes and comma, each key takes 100 characters.
    many = [LocalKey(f"{n:097}" + "a" * (excess if n == 0 else 0), "x", False) for n in range(MAX_LOCAL_LENGTH // 100)]
    assert [group_by_source(keys) is None for keys in (sources, long_key, many)] == [bool(excess)] * 3


def test_the_name_of_a_source_is_cut_to_fit_the_status() -> None:
    assert group_by_source([LocalKey("a", "x" * 1000, False)]) == (LocalKeys("x" * MAX_STATUS_TEXT_LENGTH, ("a",)),)


def test_a_local_field_of_a_nested_model_is_not_overridable(monkeypatch: pytest.MonkeyPatch) -> None:
    class Microphone(BaseModel):
        gain: float = 1.0
        device: str = Field(default="", json_schema_extra={"local": True})

    class FleetFirst(Settings, service="stt-worker", env_nested_delimiter="__"):
        microphone: Microphone = Microphone()

        @classmethod
        def settings_customise_sources(cls, settings_cls: Any, **sources: Any) -> tuple[Any, ...]:
            return FleetSettingsSource(settings_cls), sources["env_settings"]

    monkeypatch.setenv("MICROPHONE__GAIN", "2")
    monkeypatch.setenv("MICROPHONE__DEVICE", "hw:1")
    overridable = {it.key: it.overridable for it in reported(FleetFirst)}
    assert overridable == {"microphone.gain": True, "microphone.device": False}


@pytest.mark.parametrize(
    ("variable", "text", "key"), [("STT_AUDIO", "{}", "audio.rate"), ("STT_ROOM", '{"audio": {}}', "room.audio.rate")]
)
def test_an_empty_object_loses_the_defaults_of_its_field(monkeypatch, variable, text, key) -> None:
    monkeypatch.setenv(variable, text)
    assert attrgetter(key)(Stt()) == 16_000
    assert reported(Stt) == [LocalKey(key, "environment", overridable=True, indirect=True)]
