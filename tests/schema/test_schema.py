"""The schema that workers publish, and values that operators type."""

import json
from collections.abc import Callable
from datetime import datetime, timedelta
from decimal import Decimal
from enum import Enum
from random import Random
from typing import Any, Literal

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from pydantic import BaseModel, ConfigDict, Field, Secret, SecretStr

from tars_settings import Settings, SettingsConfigDict
from tars_settings.durations import parse_duration
from tars_settings.limits import MAX_SCHEMA_BYTES
from tars_settings.schema.model import Schema, describe, parse_schema
from tars_settings.schema.parsing import parse_text
from tars_settings.schema.validation import ValueValidator
from tars_settings.settings.model import read_local_values
from tars_settings.settings.schema_builder import encode_schema
from tars_settings.settings.validation.resolution import resolve
from tests.growth.lines import count_lines
from tests.settings.conftest import no_fleet  # noqa: F401 - an autouse fixture
from tests.support.assignments import push


def find_error(schema: Schema, key: str, value: Any) -> str | None:
    return ValueValidator(schema.find(key)).validation_error(value)


class Colour(Enum):
    RED = "red"
    BLUE = "blue"


class Login(BaseModel):
    user: str = "ann"
    password: SecretStr = SecretStr("canary")


class Cat(BaseModel):
    kind: Literal["cat"] = "cat"
    lives: int = 9


class Dog(BaseModel):
    kind: Literal["dog"] = "dog"
    barks: bool = True


class Tree(BaseModel):
    children: "list[Tree]" = []


class SttSettings(Settings, service="stt-worker"):
    model_config = SettingsConfigDict(env_prefix="STT_", env_nested_delimiter="__")
    vad_threshold: float = Field(default=0.5, ge=0, lt=1, description="Opens the gate")
    rate: int = Field(default=16_000, json_schema_extra={"unit": "Hz", "advanced": True})
    name: str = Field(default="x", alias="NAME", min_length=1)
    debug: bool = False
    colour: Colour = Colour.RED
    silence: timedelta = timedelta(minutes=10)
    price: Decimal | None = None
    until: datetime | None = None
    words: list[str] = []
    sizes: list[int] = Field(default=[1], max_length=3)
    limits: dict[str, int] = {}
    login: Login = Login(user="root")
    logins: list[Login] = [Login()]
    number: Secret[int] = Secret(31337)
    token: SecretStr = "canary"  # type: ignore[assignment]
    pet: Cat | Dog = Field(default=Cat(lives=3), discriminator="kind")
    tree: Tree = Tree()
    callback: Callable[[int], int] | None = None
    anything: Any = None


SCHEMA = parse_schema(encode_schema(SttSettings))


def test_a_schema_describes_each_setting() -> None:
    settings = {info.key: info for info in describe(SCHEMA)}
    assert list(settings)[:4] == ["vad_threshold", "rate", "name", "debug"]
    threshold, rate = settings["vad_threshold"], settings["rate"]
    assert (threshold.type, threshold.default, threshold.minimum, threshold.maximum) == ("number", 0.5, 0, 1)
    assert (threshold.description, threshold.variable) == ("Opens the gate", "STT_VAD_THRESHOLD")
    assert (rate.type, rate.unit, rate.advanced, threshold.advanced) == ("integer", "Hz", True, False)
    assert (settings["name"].variable, settings["login.user"].variable) == ("NAME", "STT_LOGIN__USER")
    assert settings["colour"].choices == ("red", "blue")
    assert settings["login.user"].default == "root"
    assert {key for key, info in settings.items() if info.secret} == {"login.password", "logins", "number", "token"}
    assert settings["pet.kind"].choices == ("cat", "dog")
    assert (settings["pet.lives"].default, settings["pet.barks"].default) == (3, None)
    types = {key: settings[key].type for key in ("silence", "price", "words", "limits", "anything", "tree.children")}
    assert types == {
        "silence": "duration",
        "price": "number",
        "words": "list of text",
        "limits": "object",
        "anything": "any value",
        "tree.children": "list",
    }


def test_a_schema_contains_no_secret() -> None:
    content = encode_schema(SttSettings)
    assert b"canary" not in content
    assert b"31337" not in content


def test_a_schema_has_a_bounded_size() -> None:
    fields = {
        f"field_{number}": (str, Field(default="", description=f"{hash(str(number))} " * 20)) for number in range(3000)
    }
    content = encode_schema(_create("Large", fields))
    assert len(content) < 20 * MAX_SCHEMA_BYTES
    assert parse_schema(content).properties["field_7"].type == "string"
    assert [info.key for info in describe(parse_schema(content))] == list(fields)


def test_a_schema_that_is_too_large_is_an_error() -> None:
    names = [f"k{Random(number).getrandbits(480):x}" for number in range(1500)]
    with pytest.raises(ValueError, match="the schema of Huge is larger than"):
        encode_schema(_create("Huge", dict.fromkeys(names, (int, 1))))


def test_a_class_that_describes_itself_in_a_wrong_way_keeps_its_settings(caplog: pytest.LogCaptureFixture) -> None:
    class Inner(BaseModel):
        model_config = ConfigDict(json_schema_extra=lambda _: 1 / 0)
        gain: float = 1

    class Slip(Settings, service="stt-worker"):
        model_config = SettingsConfigDict(json_schema_extra="ignore")  # It should be `extra`.
        port: int = 1883
        audio: Inner = Inner()

    infos = describe(parse_schema(encode_schema(Slip)))
    assert [(info.key, info.type) for info in infos] == [("port", "integer"), ("audio.gain", "number")]
    assert "operators cannot see the full schema of Slip: ValueError" in caplog.messages
    assert "operators cannot see the full schema of Inner: ZeroDivisionError" in caplog.messages


def test_a_long_default_is_left_out_and_all_settings_stay() -> None:
    prompt = "".join(str(hash(str(number))) for number in range(9_000))
    schema = parse_schema(encode_schema(_create("Long", {"prompt": (str, prompt), "pin": (str, "0")})))
    assert {info.key: info.type for info in describe(schema)} == {"prompt": "text", "pin": "text"}


def _create(name: str, fields: dict[str, Any]) -> type[BaseModel]:
    annotations = {key: type_ for key, (type_, _) in fields.items()}
    defaults = {key: default for key, (_, default) in fields.items()}
    return type(name, (Settings,), {"__annotations__": annotations, "__module__": __name__, **defaults})


@pytest.mark.parametrize(
    ("key", "text", "value"),
    [
        ("vad_threshold", "0.6", 0.6),
        ("rate", "8000", 8000),
        ("name", "8000", "8000"),
        ("name", "true", "true"),
        ("debug", "on", True),
        ("debug", "No", False),
        ("debug", "1", True),
        ("colour", "blue", "blue"),
        ("silence", "1h30m", "PT1H30M"),
        ("silence", "90", "PT1M30S"),
        ("silence", "PT10M", "PT10M"),
        ("price", "1.50", "1.50"),
        ("price", "null", None),
        ("until", "2026-01-31T10:00:00Z", "2026-01-31T10:00:00Z"),
        ("words", "a, 1", ["a", "1"]),
        ("words", '["a"]', ["a"]),
        ("words", "hey, tars\n\ncomputer\n", ["hey, tars", "computer"]),
        ("words", "", []),
        ("sizes", "1,2", [1, 2]),
        ("limits", '{"cpu": 2}', {"cpu": 2}),
        ("limits.cpu", "2", 2),
        ("login", '{"user": "a"}', {"user": "a"}),
        ("pet.barks", "off", False),
        ("anything", "[1]", "[1]"),
        ("anything", "text", "text"),
        ("of_another_release", "1", 1),
        ("of_another_release", "01", "01"),
        ("of_another_release", "text", "text"),
    ],
)
def test_a_typed_text_becomes_the_value_that_workers_accept(key: str, text: str, value: Any) -> None:
    parsed = parse_text(SCHEMA, key, text)
    assert (parsed, type(parsed)) == (value, type(value))
    assert find_error(SCHEMA, key, parsed) is None
    snapshot = resolve(SttSettings, read_local_values(SttSettings), push(1, {key: parsed}))
    is_lacking = key in ("of_another_release", "pet.barks")  # The pet is a cat.
    assert (snapshot.refused, snapshot.unknown) == ((), (key,) if is_lacking else ())


@pytest.mark.parametrize(
    ("key", "text", "error"),
    [
        ("vad_threshold", "1", "must be less than 1, not '1'"),
        ("vad_threshold", "-1", "must be at least 0, not '-1'"),
        ("vad_threshold", "0,5,5", "must be a number such as 0.5, not '0,5,5'"),
        ("vad_threshold", "NaN", "must be less than 1, not 'NaN'"),
        ("rate", "true", "must be an integer such as 16000, not 'true'"),
        ("name", "", "must have at least 1 character"),
        ("debug", "maybe", "must be true or false, not 'maybe'"),
        ("colour", "green", "must be 'red' or 'blue', not 'green'"),
        ("silence", "soon", "must be a duration such as 10m or PT10M, not 'soon'"),
        ("silence", "9" * 30 + "d", f"must be a duration such as 10m or PT10M, not '{'9' * 30}d'"),
        ("until", "soon", "must be a time such as 2026-01-31T23:59:00Z, not 'soon'"),
        ("sizes", "1,2,3,4", "must have at most 3 items"),
        ("sizes", "1,b", "item 2 must be an integer such as 16000"),
        ("limits.cpu", "many", "must be an integer such as 16000, not 'many'"),
        ("login", '{"user": 5}', "entry 'user' must be a string: put it in quotes"),
        ("pet.lives", "many", "must be an integer such as 16000, not 'many'"),
    ],
)
def test_an_invalid_value_has_a_clear_error(key: str, text: str, error: str) -> None:
    assert find_error(SCHEMA, key, parse_text(SCHEMA, key, text)) == error


@pytest.mark.parametrize(("text", "seconds"), [("90", 90), ("90s", 90), ("1.5s", 1.5), ("10M", 600), ("1d2h", 93600)])
def test_a_duration_is_read_as_seconds(text: str, seconds: float) -> None:
    assert parse_duration(text) == seconds


@pytest.mark.parametrize("text", ["", "m", "10 minutes", "-5", "soon"])
def test_another_text_is_not_a_duration(text: str) -> None:
    with pytest.raises(ValueError, match="is not a duration: expected a value such as 90s, 10m or 1h30m"):
        parse_duration(text)


def _nest(levels: int, wrap: Callable[[Any], Any]) -> Any:
    schema: Any = {"type": "integer"}
    for _ in range(levels):
        schema = wrap(schema)
    return schema


@pytest.mark.parametrize(
    "content",
    [
        b"",
        b"[]",
        b"[" * 100_000,
        b'{"properties": 5}',
        b'{"properties": {"x": {"minimum": ' + b"9" * 5000 + b"}}}",
        b'{"properties": {"x": {"pattern": "(a|a)*$", "type": "string"}}}',
        b'{"properties": {"x": {"$ref": "#"}}}',
        json.dumps({"properties": {"x": _nest(12, lambda part: {"anyOf": [part] * 2}), "": {}, "\x1b": {}}}).encode(),
        json.dumps(
            {"properties": {"x": _nest(3, lambda part: {"type": "array", "items": {"anyOf": [part] * 20}})}}
        ).encode(),
        json.dumps({"properties": {"x": {"items": {"anyOf": [{"enum": list(range(100))}] * 500}}}}).encode(),
    ],
)
def test_a_hostile_schema_is_harmless(content: bytes) -> None:
    schema = parse_schema(content)
    assert {info.key for info in describe(schema)} <= {"x"}
    near_match = "a" * 60 + "!"  # Matching the pattern by backtracking would run into the timeout.

    def check_texts() -> None:
        for text in (near_match, ",".join("b" * 1000), "[" * 100_000):
            find_error(schema, "x", parse_text(schema, "x", text))

    assert count_lines(check_texts) < 1_200_000


_JSON = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats(allow_nan=False) | st.text(max_size=5),
    lambda inner: (
        st.lists(inner, max_size=3) | st.dictionaries(st.sampled_from(["type", "anyOf", "x"]), inner, max_size=3)
    ),
)


@pytest.mark.parametrize("examples", [20, pytest.param(100, marks=pytest.mark.release)])
def test_any_schema_and_value_can_be_checked(examples: int) -> None:
    @settings(max_examples=examples)
    @given(schema=_JSON, value=_JSON, text=st.text(max_size=9))
    def check(schema: Any, value: Any, text: str) -> None:
        parsed = parse_schema(msgspec.json.encode({"properties": {"x": schema}}))
        describe(parsed)
        assert isinstance(find_error(parsed, "x", value), str | None)
        parse_text(parsed, "x", text)

    check()
