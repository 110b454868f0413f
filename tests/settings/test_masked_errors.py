"""Masking the secrets of a settings class in values and errors."""

from pathlib import Path
from typing import Any

import pytest
from pydantic import (
    BaseModel,
    ConfigDict,
    Field,
    SecretBytes,
    SecretStr,
    ValidationError,
    field_validator,
    model_validator,
)
from pydantic_core import PydanticCustomError

from tars_settings.mask import MASK
from tars_settings.protocol.merge import Assignment
from tars_settings.settings.fields import path_to
from tars_settings.settings.provenance import LocalValues
from tars_settings.settings.redact import (
    Redactor,
    is_secret_input,
    iter_secrets,
    iter_source_secrets,
    mask_setting,
    to_json_data,
)

PUBLIC: dict[str, Any] = {"secret": False}


class Account(BaseModel):
    user: str = ""
    password: str = ""


class Vault(BaseModel):
    code: SecretStr = Field(default=SecretStr(""), alias="door_code")
    blob: SecretBytes = SecretBytes(b"")
    mixed: dict[str, SecretStr | int | None] = {}
    label: str = ""
    token_file: Path = Path()
    stop_token: str = Field(default="", json_schema_extra=PUBLIC)
    tokens: dict[str, str] = Field(default={}, json_schema_extra=PUBLIC)
    headers: dict[str, str] = {}
    account: Account = Account()
    accounts: list[Account] = []
    by_room: dict[str, Account] = {}


@pytest.mark.parametrize(
    ("values", "secrets"),
    [
        ({"code": SecretStr("a"), "label": "b"}, ["a"]),
        ({"door_code": "a"}, ["a"]),
        ({"blob": SecretBytes(b"a")}, ["a"]),
        ({"mixed": {"x": SecretStr("a"), "y": 1, "z": None, "flag": True}}, ["a", "1"]),
        ({"mixed": {"x": Account(user="a", password="b")}}, ["a", "b"]),
        ({"token_file": "a", "stop_token": "b"}, []),
        ({"headers": {"api_key": "a", "accept": "b"}}, ["a"]),
        ({"tokens": {"api_key": "a", "end": "b"}}, ["a"]),
        ({"account": Account(user="a", password="b")}, ["b"]),
        ({"accounts": [Account(user="a", password="b"), {"password": "c"}]}, ["b", "c"]),
        ({"by_room": {"hall": Account(user="a", password="b")}}, ["b"]),
        ({"account": None}, []),
    ],
)
def test_secrets_are_found_by_type_and_by_name(values: dict[str, Any], secrets: list[str]) -> None:
    assert list(iter_secrets(Vault, values)) == secrets


def test_all_values_from_a_secret_source_are_secret_unless_declared_public() -> None:
    files = {"label": "a", "stop_token": "b", "account": {"user": "c"}, "unknown": "d", "headers": {"accept": "e"}}
    by_source = {
        "EnvSettingsSource": {"label": "f"},
        "SecretsSettingsSource": files,
        "AzureKeyVaultSettingsSource": {"account": "g"},
    }
    local = LocalValues({}, {}, by_source, secret_sources=frozenset(by_source.keys() - {"EnvSettingsSource"}))
    assert list(iter_source_secrets(Vault, local)) == ["a", "c", "d", "e", "g"]


@pytest.mark.parametrize(
    ("secret", "value", "shown"),
    [
        ("abc", "abc abcd xabc", f"{MASK} abcd xabc"),
        ("abcd", "xABCDx", f"x{MASK}x"),
        (" abcd\n", "abcd", MASK),
        ("ab\ncd", repr("ab\ncd"), f"'{MASK}'"),
        ("4711", 4711, MASK),
        ("4711", 4712, 4712),
        ("abcd", b"abcd", MASK),
        ("abcd", {"a": ("abcd", 1)}, {"a": [MASK, 1]}),
        ("true", True, True),
        ("none", None, None),
        ("", "redis://ann:abcd@cache", f"redis://ann:{MASK}@cache"),
    ],
)
def test_a_secret_is_masked_in_any_form(secret: str, value: Any, shown: Any) -> None:
    assert Redactor(Vault, {"code": secret}).mask(value) == shown


def test_a_secret_that_starts_with_another_is_masked_whole() -> None:
    assert Redactor(Vault, {"code": "abcd", "blob": b"abcdefgh"}).mask("abcdefgh") == MASK


@pytest.mark.parametrize(
    ("key", "value", "is_signed_as_secret"),
    [("unknown", "sesame", False), ("label", "sesame", True), ("account", {"password": "sesame"}, False)],
)
def test_a_pushed_string_that_may_be_secret_stays_masked(key: str, value: Any, is_signed_as_secret: bool) -> None:
    pushed = Assignment("door", key, value, 1, "", "ann", 0, is_secret=is_signed_as_secret)
    assert Redactor(Vault, {"code": "sesame"}, [pushed]).mask("sesame") == MASK


def test_the_causes_of_an_error_are_masked_too() -> None:
    error, cause, context = RuntimeError("a sesame", 1), KeyError("sesame"), OSError("b sesame")
    error.__cause__, cause.__context__ = cause, context
    assert Redactor(Vault, {"code": "sesame"}).mask_error(error) is error
    assert (error.args, cause.args, context.args) == ((f"a {MASK}", 1), (MASK,), (f"b {MASK}",))


class Door(BaseModel):
    model_config = ConfigDict(extra="forbid")
    name: str
    code: SecretStr = SecretStr("")
    width: int = Field(default=1, gt=0)
    label: str = ""
    account: Account | None = None
    sizes: list[int] = []

    @field_validator("label")
    @classmethod
    def _check_label(cls, label: str) -> str:
        if label.startswith("quiet"):
            raise PydanticCustomError("bad_label", "no such label", {"label": label})
        raise ValueError(f"no label {label}")

    @model_validator(mode="before")
    @classmethod
    def _check_whole(cls, values: dict[str, Any]) -> dict[str, Any]:
        if values.get("name") == "invalid":
            raise ValueError("invalid as a whole")
        return values


def masked_error(values: dict[str, Any], model: type[Door] = Door, **options: Any) -> Any:
    with pytest.raises(ValidationError) as raised:
        model(code="sesame", **values)
    return Redactor(model, {"code": "sesame"}).mask_error(raised.value, **options)


@pytest.mark.parametrize(
    ("values", "shown"),
    [
        ({"name": "a", "width": "sesame"}, MASK),
        ({"name": "a", "width": "wide"}, "wide"),
        ({"name": "a", "other_program": "b"}, MASK),
        ({"name": "a", "sizes": {"user": "b", "account": {"x": 1}}}, {"user": "b", "account": {"x": MASK}}),
        ({"user": "b", "width": 2}, {"code": MASK, "user": MASK, "width": 2}),
        ({"name": "invalid", "user": "b"}, {"code": MASK, "name": "invalid", "user": MASK}),
    ],
)
def test_the_input_of_an_error_shows_neither_secrets_nor_unknown_names(values: dict[str, Any], shown: Any) -> None:
    assert masked_error(values).errors()[0]["input"] == shown


@pytest.mark.parametrize(
    ("values", "type_", "context"),
    [
        ({"width": 0}, "greater_than", {"gt": 0}),
        ({"label": "quiet"}, "bad_label", {"label": "quiet"}),
        ({"label": "quiet sesame"}, "bad_label", None),
        ({"label": "sesame"}, "value_error", None),
    ],
)
def test_an_error_keeps_its_type_and_a_context_without_secrets(values: Any, type_: str, context: Any) -> None:
    error = masked_error({"name": "a", **values})
    assert [(line["type"], line.get("ctx")) for line in error.errors()] == [(type_, context)]
    assert "sesame" not in str(error)


def test_the_selected_entries_of_an_error_get_their_hints() -> None:
    missing = ("missing", ("name",))
    [line] = masked_error({"width": 0}, only={missing}, hints={missing: ": set NAME"}).errors()
    assert line["msg"].endswith(": set NAME")


def test_a_class_that_hides_its_input_still_does() -> None:
    class Discreet(Door, hide_input_in_errors=True):
        pass

    shown = ["enormous" in str(masked_error({"name": "a", "width": "enormous"}, model)) for model in (Door, Discreet)]
    assert shown == [True, False]


@pytest.mark.parametrize(
    ("key", "source", "value", "is_secret"),
    [
        ("code", "environment", "a", True),
        ("label", "environment", "a", False),
        ("label", "secrets directory", "a", True),
        ("label", "environment", "redis://ann:a@cache", True),
        ("stop_token", "secrets directory", "a", False),
        ("account.password", "environment", "a", True),
        ("headers", "environment", '{"api_key": "a"}', True),
        ("headers", "environment", '{"accept": "a"}', False),
    ],
)
def test_a_local_value_is_secret_by_type_source_name_or_content(
    key: str, source: str, value: str, is_secret: bool
) -> None:
    assert is_secret_input(Vault, LocalValues({}, {}, {}), key, source, value) is is_secret


@pytest.mark.parametrize(
    ("key", "value", "shown"),
    [
        ("code", "a", MASK),
        ("token_file", Path("a"), Path("a")),
        ("tokens.end", "a", "a"),
        ("tokens.api_key", "a", MASK),
        ("account", Account(user="a", password="b"), {"user": "a", "password": MASK}),
    ],
)
def test_a_setting_keeps_its_type_unless_it_contains_a_secret(key: str, value: Any, shown: Any) -> None:
    assert mask_setting(path_to(Vault, key), key, value) == shown


def test_a_value_that_is_not_serialisable_becomes_text() -> None:
    assert to_json_data(b"\xff") == r"b'\xff'"
