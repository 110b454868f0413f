"""How pushed values and their names become the input of a settings class."""

import sys
from pathlib import Path
from typing import Annotated, Any, Literal

import pytest
from pydantic import (
    AfterValidator,
    AliasChoices,
    AliasPath,
    BaseModel,
    Field,
    RootModel,
    SecretStr,
    ValidationError,
    model_validator,
)
from pydantic_settings import NoDecode

from tars_settings import Settings, SettingsConfigDict
from tars_settings.protocol.merge import Assignment
from tars_settings.settings.fields import fields_of
from tars_settings.settings.model import read_local_values
from tars_settings.settings.provenance import LocalValues
from tars_settings.settings.validation.inputs import build_input
from tars_settings.settings.validation.resolution import Resolution, reject_changes, resolve, select
from tars_settings.settings.validation.resolver import Resolver
from tars_settings.settings.validation.value_parsing import to_field_input
from tests.support.assignments import push


class Audio(BaseModel):
    gain: float = 1.0
    rate: int = Field(default=16_000, alias="sampleRate")


class Room(BaseModel):
    spare: Audio | None = None


class Cat(BaseModel):
    kind: Literal["cat"] = "cat"
    lives: int = 9


class Dog(BaseModel):
    kind: Literal["dog"] = "dog"
    tricks: int = 0


class Stt(Settings, service="stt-worker"):
    model_config = SettingsConfigDict(env_prefix="STT_", env_nested_delimiter="__")
    size: int = 1
    label: str = ""
    code: SecretStr | None = None
    either: str | list[int] = ""
    numbers: list[int] = []
    raw: Annotated[list[int], NoDecode] = []
    pairs: set[tuple[int, ...]] = set()
    sequence: tuple[int, ...] | list[int] = ()
    tracks: list[Audio] = []
    audio: Audio = Audio(gain=2)
    spare: Audio | None = None
    room: Room = Room()
    fatal: Annotated[int, AfterValidator(lambda code: code and sys.exit(code))] = 0
    derived: Audio = Field(default_factory=lambda values: Audio(gain=values["size"]))
    limits: dict[str, int] = {"a": 1}
    wrapped: RootModel[dict[str, int]] = RootModel[dict[str, int]]({"a": 1})
    pet: Cat | Dog = Cat()
    device: str = Field(default="", json_schema_extra={"local": True})
    level: int = Field(default=0, validation_alias=AliasChoices("level", "old_level"))
    buried: int = Field(default=0, validation_alias=AliasPath("deep", "buried"))


def build(assignments: list[Assignment], **arguments: Any) -> Resolution[Stt]:
    return resolve(Stt, read_local_values(Stt, Stt(**arguments)), assignments)


@pytest.mark.parametrize(
    ("name", "pushed", "expected"),
    [
        ("label", 5, "5"),
        ("label", True, "true"),
        ("label", ["ë"], '["ë"]'),
        ("label", [1, 2], [1, 2]),
        ("code", 5, "5"),
        ("code", None, None),
        ("either", [1], [1]),
        ("either", "[1]", "[1]"),
        ("numbers", "[1]", [1]),
        ("numbers", "[1", "[1"),
        ("raw", "[1]", "[1]"),
        ("pairs", [[1, 2]], {(1, 2)}),
        ("pairs", [{"a": 1}], [{"a": 1}]),
        ("sequence", [1], [1]),
        ("tracks", [{"rate": 1, "other": 2}], [{"sampleRate": 1, "other": 2}]),
    ],
)
def test_a_pushed_value_is_converted_for_the_type_of_its_field(name: str, pushed: Any, expected: Any) -> None:
    assert to_field_input(Stt, fields_of(Stt)[name], pushed) == expected


@pytest.mark.parametrize(
    ("values", "arguments", "expected"),
    [
        ({"audio.rate": 1}, {}, {"audio": Audio(gain=2, sampleRate=1)}),
        ({"derived.rate": 1}, {"size": 3}, {"derived": Audio(gain=3, sampleRate=1)}),
        ({"derived.rate": 1, "size": 4}, {}, {"derived": Audio(gain=4, sampleRate=1)}),
        ({"derived.rate": 1}, {"derived": {"gain": 5}}, {"derived": Audio(gain=5, sampleRate=1)}),
        ({"audio": {"rate": 1}}, {}, {"audio": Audio(gain=2, sampleRate=1)}),
        ({"spare.rate": 1}, {"spare": None}, {"spare": None}),
        ({"limits.b": 2}, {}, {"limits": {"a": 1, "b": 2}}),
        ({"limits": {"b": 2}}, {}, {"limits": {"b": 2}}),
        ({"limits": {}}, {}, {"limits": {}}),
        ({"wrapped.b": 2}, {}, {"wrapped": RootModel[dict[str, int]]({"a": 1, "b": 2})}),
        ({"pet": {"kind": "dog", "tricks": 2}}, {}, {"pet": Dog(tricks=2)}),
    ],
)
def test_a_push_to_a_part_keeps_the_other_parts(values: Any, arguments: Any, expected: dict[str, Any]) -> None:
    settings = build(push(1, values), **arguments).settings
    assert {name: getattr(settings, name) for name in expected} == expected


def test_keys_that_do_not_apply_are_overridden_or_unknown() -> None:
    values = {"size": 2, "device": "a", "audio.gain": 3, "audio.other": 1, "buried": 1, "other": 1, "pet.tricks": 1}
    resolution = build(push(1, values), size=5, audio={"gain": 6})
    assert resolution.settings.model_dump() == Stt(size=5, audio={"gain": 6}).model_dump()
    assert set(resolution.hidden) == {"size", "device", "audio.gain"}
    assert set(resolution.unknown) == {"audio.other", "buried", "other", "pet.tricks"}


def test_a_setting_can_be_pushed_by_its_alias_or_variable() -> None:
    settings = build(push(1, {"old_level": 2, "STT_SIZE": 3, "STT_AUDIO.sampleRate": 4})).settings
    assert (settings.level, settings.size, settings.audio.rate) == (2, 3, 4)


def test_the_newer_of_an_alias_and_a_field_name_wins() -> None:
    assert build(push(1, {"level": 1}) + push(2, {"old_level": 2})).settings.level == 2
    assert build(push(1, {"old_level": 1}) + push(2, {"level": 2})).settings.level == 2


def test_a_variable_wins_over_the_field_name_in_the_same_push() -> None:
    assert build(push(1, {"STT_SIZE": 2, "size": 3})).settings.size == 2


def test_reports_use_the_names_that_were_pushed() -> None:
    assignments = push(1, {"STT_LABEL": "a"}, "_all") + push(2, {"label": "b", "old_level": 1})
    resolution = build(assignments + push(3, {"STT_SIZE": "large"}), level=5)
    assert [(refusal.epoch, refusal.key) for refusal in resolution.refused] == [(3, "STT_SIZE")]
    assert [(shadow.scope, shadow.key) for shadow in resolution.shadowed] == [("_all", "STT_LABEL")]
    assert resolution.hidden == ("level", "old_level")


def test_rejecting_all_changes_keeps_the_settings_and_the_reasons_for_invalid_values() -> None:
    known = push(1, {"size": 2}) + push(2, {"level": "high"})
    before = build(known)
    first = reject_changes(before, known + push(3, {"size": 3, "label": "a"}), "first")
    second = reject_changes(first, known + push(4, {"size": 4}), "second")
    assert second.settings is before.settings
    assert [(refusal.epoch, refusal.key) for refusal in first.refused] == [(2, "level"), (3, "")]
    assert [refusal.message for refusal in second.refused] == [before.refused[0].message, "second"]


@pytest.mark.parametrize("key", ["LEVEL", "STT_LEVEL"])
def test_a_field_that_is_its_own_alias_accepts_its_variable_with_or_without_the_prefix(key: str) -> None:
    assert build(push(1, {key: 2})).settings.level == 2


def test_a_push_that_changes_nothing_in_an_optional_object_does_not_create_it() -> None:
    assert build(push(1, {"spare.other": 1})).settings.spare is None
    assert build(push(1, {"spare": {"other": 1}})).settings.spare == Audio()
    assert build(push(1, {"room": {"spare": {}}})).settings.room.spare == Audio()


def test_a_validator_that_exits_the_process_rejects_the_value() -> None:
    resolution = build(push(1, {"size": 2}) + push(2, {"fatal": 1}))
    assert (resolution.settings.size, resolution.settings.fatal) == (2, 0)
    assert "a validator tried to exit the process" in resolution.refused[0].message


def test_a_dry_run_selects_the_values_that_a_new_worker_applies() -> None:
    assignments = push(1, {"STT_SIZE": 2, "size": 3}) + push(2, {"old_level": "high"})
    resolution, attempt = select(Stt, Resolver(Stt, read_local_values(Stt), None, None, None), assignments)
    assert (resolution.settings.size, attempt.error) == (2, None)
    assert [(refusal.epoch, refusal.key) for refusal in resolution.refused] == [(2, "old_level")]


class Limited(Settings, service="stt-worker"):
    model_config = SettingsConfigDict(env_prefix="STT_")
    size: int = 0

    @model_validator(mode="after")
    def _check(self) -> "Limited":
        if Path("maintenance").exists() or self.size == 13:
            raise ValueError("not now")
        return self


def test_the_previous_settings_stay_while_no_settings_are_valid() -> None:
    local = read_local_values(Limited)
    before = resolve(Limited, local, push(1, {"size": 1}))
    Path("maintenance").touch()
    after = resolve(Limited, local, push(2, {"size": 2}), before)
    assert after.settings is before.settings
    assert [(refusal.epoch, refusal.key, refusal.message) for refusal in after.refused] == [(2, "", "not now")]
    with pytest.raises(ValidationError, match="not now"):
        resolve(Limited, local, push(2, {"size": 2}))


def test_new_local_values_that_a_model_validator_rejects_are_an_error(monkeypatch: pytest.MonkeyPatch) -> None:
    before = resolve(Limited, read_local_values(Limited), [])
    monkeypatch.setenv("STT_SIZE", "13")
    with pytest.raises(ValidationError, match="not now"):
        resolve(Limited, read_local_values(Limited), [], before)


def test_the_error_for_a_missing_value_says_how_to_set_it() -> None:
    class Required(Limited):
        url: str

    with pytest.raises(ValidationError, match=r"set STT_URL, or run `tars-settings push stt-worker url=\.\.\.`"):
        resolve(Required, read_local_values(Required), push(1, {"size": 1}))


def test_all_local_values_win_in_a_class_without_the_fleet_source() -> None:
    result = build_input(Stt, {"size": 2, "label": "a"}, LocalValues({"size": 3}, None, {}))
    assert (result.values, result.hidden) == ({"size": 3, "label": "a"}, ["size"])


def test_a_pinned_dict_replaces_the_local_one() -> None:
    result = build_input(Stt, {}, LocalValues({"room": {"spare": {"gain": 3}}}, {}, {}))
    assert result.pin({("room", "spare"): {"sampleRate": 1}, ("size",): 2}, {}) == {"size": 2}
    assert result.values == {"room": {"spare": {"sampleRate": 1}}}


def test_a_pushed_object_uses_the_aliases_of_the_union_member_that_has_all_of_its_fields() -> None:
    class Robot(BaseModel):
        lives: int = Field(alias="fuses")
        volts: int

    class Home(Settings, service="stt-worker"):
        pet: Cat | Robot | None = None

    resolution = resolve(Home, read_local_values(Home), push(1, {"pet": {"lives": 2, "volts": 5}}))
    assert resolution.settings.pet == Robot(fuses=2, volts=5)
