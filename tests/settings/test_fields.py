"""Keys, the fields that they name, and which of them are secret."""

import dataclasses
from typing import Annotated, Any, NewType, Optional

import pytest
from pydantic import AliasChoices, AliasPath, BaseModel, Field, RootModel, Secret, SecretBytes, SecretStr
from typing_extensions import TypeAliasType, TypedDict

from tars_settings import Settings, SettingsConfigDict
from tars_settings.settings.annotations import is_secret
from tars_settings.settings.fields import fields_of, key_at, require_field, variables

Token = TypeAliasType("Token", SecretStr)
Key = NewType("Key", SecretStr)


@dataclasses.dataclass
class Login:
    user: str
    password: SecretStr


class Keys(TypedDict):
    first: SecretStr


class Tree(BaseModel):
    children: "list[Tree]" = []
    name: str = ""


Json = TypeAliasType("Json", "dict[str, Json] | list[Json] | str")


class Nested(BaseModel):
    logins: list[Login] = []


@pytest.mark.parametrize(
    "type_",
    [
        SecretStr,
        SecretBytes,
        Secret[int],
        Token,
        Key,
        SecretStr | None,
        Optional[SecretStr],  # noqa: UP045
        Annotated[SecretStr, Field(min_length=1)],
        list[SecretStr],
        dict[str, tuple[int, Token]],
        RootModel[list[SecretStr]],
        Login,
        Keys,
        Nested,
        dict[str, Nested | int],
    ],
)
def test_a_type_that_contains_a_secret_is_secret(type_: Any) -> None:
    assert is_secret(type_)


@pytest.mark.parametrize("type_", [str, int | None, list[str], Tree, Json, dict[str, Any], Any])
def test_other_types_are_not_secret(type_: Any) -> None:
    assert not is_secret(type_)


class Audio(BaseModel):
    gain: float = Field(default=1, alias="Gain")


class Cat(BaseModel):
    lives: int = 9


class Robot(BaseModel):
    lives: int = Field(default=1, alias="Fuses")


class Everything(Settings):
    model_config = SettingsConfigDict(env_prefix="STT_", env_nested_delimiter="__")
    host: str = Field(default="", validation_alias=AliasChoices("PRIMARY", "HOST"))
    audio: Audio | None = None
    trees: dict[str, Tree] = {}
    pet: Cat | Robot = Cat()
    words: list[str] = []
    from_path: int = Field(default=1, validation_alias=AliasPath("a", 0))


@pytest.mark.parametrize(
    ("key", "names"),
    [
        ("host", ["PRIMARY", "HOST"]),
        ("audio", ["STT_AUDIO"]),
        ("audio.gain", ["STT_AUDIO__GAIN"]),
        ("trees.oak.name", ["STT_TREES__OAK__NAME"]),
        ("pet.lives", ["STT_PET__LIVES", "STT_PET__FUSES"]),
    ],
)
def test_a_key_has_the_variables_that_pydantic_settings_reads(key: str, names: list[str]) -> None:
    assert variables(Everything, key) == names


@pytest.mark.parametrize("key", ["missing", "host.x", "audio.missing", "trees.oak.missing", "from_path", ""])
def test_a_key_that_cannot_be_set_is_an_error(key: str) -> None:
    with pytest.raises(KeyError, match="Everything has no setting"):
        require_field(Everything, key)


@pytest.mark.parametrize(
    ("location", "key"),
    [
        (("PRIMARY",), "host"),
        (("audio", "Gain"), "audio.gain"),
        (("trees", "oak", "children", 3, "name"), "trees.oak.children"),
        (("words", 0), "words"),
        (("missing",), ""),
        ((), ""),
    ],
)
def test_the_location_of_an_error_belongs_to_a_key(location: tuple[int | str, ...], key: str) -> None:
    assert key_at(Everything, location) == key


def test_the_fields_of_a_model_follow_a_forward_reference_that_is_resolved_later() -> None:
    class Outer(BaseModel):
        inner: "Inner"

    assert list(fields_of(Outer)) == ["inner"]

    class Inner(BaseModel):
        password: SecretStr

    Outer.model_rebuild()
    assert fields_of(Outer)["inner"].annotation is Inner
