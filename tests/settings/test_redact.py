"""Texts of a program without secrets."""

from dataclasses import dataclass
from typing import Annotated, Any, Generic, TypeVar

import pytest
from pydantic import BaseModel, Field, Secret, SecretStr, create_model
from pydantic_core import MISSING
from typing_extensions import TypedDict

from tars_settings import Settings
from tars_settings.mask import MASK
from tars_settings.protocol.merge import Assignment
from tars_settings.settings.redact import Redactor


class OpenAi(BaseModel):
    key: str = ""


class Door(BaseModel):
    code: SecretStr = SecretStr("")
    label: str = ""
    api_key: str = ""
    stop_token: str = Field(default="", json_schema_extra={"secret": False})
    old_code: str = ""
    max_tokens: int = 0
    api_keys: list[str] = []
    openai: OpenAi = OpenAi()


def push(key: str, value: object, **fields: bool) -> Assignment:
    return Assignment("door", key, value, 1, "", "ann", 0, **fields)


@pytest.mark.parametrize(
    ("label", "text", "shown"),
    [
        ("4710 4711 4712", "there is no 4710 4711 4712", "there is no 4710 4711 4712"),
        ("4710 4711 4712", "no 4710 4711 4712, 4711 is right", "no 4710 4711 4712, ********** is right"),
        ("47", "no 47: 4711 is right", "no 47: ********** is right"),
        (["4711"], "no 4711", "no 4711"),
        ({"a": ["4711"]}, "no 4711", "no 4711"),
        ("", "4711 is right", "********** is right"),
    ],
)
def test_a_pushed_text_does_not_show_which_of_its_words_is_a_secret(label: object, text: str, shown: str) -> None:
    pushed = [push("label", label), push("code", "4711")]
    assert Redactor(Door, {"code": "4711", "label": label}, pushed).mask(text) == shown


def test_texts_are_secret_by_name_and_by_signature_too() -> None:
    named = {"api_key": "hush", "api_keys": ["listed"], "openai": {"key": "nested"}}
    values = {**named, "stop_token": "END", "old_code": "sesame", "max_tokens": 512}
    pushed = [push("old_code", "sesame", is_secret=True), push("former_object", {"a": 1}, is_secret=True)]
    redactor = Redactor(Door, values, pushed, other_secrets=["former"])
    assert redactor.mask("END 512") == "END 512"
    assert redactor.mask("hush listed nested sesame former") == " ".join([MASK] * 5)


def test_a_setting_that_is_no_secret_can_have_the_same_text_as_one() -> None:
    pushed = [push("stop_token", "END"), push("unknown", "x")]
    assert Redactor(Door, {"code": "END", "stop_token": "END"}, pushed).mask("no END") == "no END"


class Account(BaseModel):
    host: str = "localhost"
    priority: int = 0
    code: SecretStr = SecretStr("sesame")


ACCOUNT = {"host": "localhost", "priority": 0, "code": "sesame"}


def mask_with(annotation: Any, value: Any, text: str, name: str = "accounts") -> str:
    model = create_model("App", **{name: (annotation, None)})
    return Redactor(model, {name: value}).mask(text)


@pytest.mark.parametrize("item", [Account(), ACCOUNT], ids=["validated", "input"])
@pytest.mark.parametrize(
    ("annotation", "wrap"),
    [
        (list[Account], lambda item: [item]),
        (tuple[Account, ...] | None, lambda item: (item,)),
        (dict[str, Account | None], lambda item: {"home": item}),
        (dict[str, list[Account | OpenAi]], lambda item: {"home": [item]}),
    ],
)
def test_only_the_secret_fields_of_models_in_a_collection_are_secret(annotation: Any, wrap: Any, item: Any) -> None:
    assert mask_with(annotation, wrap(item), "sesame at localhost/0") == f"{MASK} at localhost/0"


@pytest.mark.parametrize(
    ("annotation", "value", "name"),
    [
        (list[Account], [{"cdoe": "localhost"}], "accounts"),
        (list[Account], ["localhost"], "accounts"),
        (list[Account], [ACCOUNT], "credentials"),
        (dict[str, Account], {"password": ACCOUNT}, "accounts"),
        (Secret[list[Account]], [ACCOUNT], "accounts"),
        (tuple[str, SecretStr], ["localhost", "sesame"], "accounts"),
    ],
    ids=["misspelt field", "unparsed item", "secret name", "secret entry", "secret list", "no model"],
)
def test_everything_else_in_a_collection_with_secrets_is_secret(annotation: Any, value: Any, name: str) -> None:
    assert mask_with(annotation, value, "at localhost", name) == f"at {MASK}"


def test_an_object_of_the_application_is_not_searched() -> None:
    @dataclass
    class Session:
        owner: Any = None

    session = Session()
    session.owner = session
    assert mask_with(Any, session, "at localhost") == "at localhost"


@pytest.mark.parametrize(
    "options",
    [{"max_tokens": 1000}, {"maxNewTokens": [1000]}, {"token_limit": 1000}, {"reserved_tokens": {"query": 1000}}],
)
def test_a_token_count_is_not_masked_in_other_numbers(options: dict[str, Any]) -> None:
    model = create_model("App", options=(dict[str, Any], ...))
    assert Redactor(model, {"options": options}).mask(10000) == 10000


@pytest.mark.parametrize(
    ("annotation", "options"),
    [
        (dict, {"token": 4711}),
        (dict, {"input_token": 4711}),
        (dict, {"input_access_tokens": [4711]}),
        (dict, {"tokens": {"max": 4711}}),
        (dict, {"max_tokens": "4711"}),
        (dict, {"max_tokens": Secret(4711)}),
        (dict, {"token_limit_password": 4711}),
        (dict, {"token_limits": {"key": 4711}}),
        (dict, {"secrets": {"chat": {"max_tokens": 4711}}}),
        (dict[str, Secret[int]], {"max_tokens": 4711}),
    ],
)
def test_a_secret_that_resembles_a_token_count_is_masked(annotation: Any, options: dict[str, Any]) -> None:
    for name in ("options", "token_limits"):
        fields: dict[str, Any] = {name: (annotation, ...)}
        assert Redactor(create_model("App", **fields), {name: options}).mask("no 4711") == f"no {MASK}"


def test_an_unset_secret_does_not_mask_the_word_missing() -> None:
    model = create_model("App", api_key=(SecretStr | MISSING, MISSING))
    redactor = Redactor(model, {"api_key": MISSING})
    assert redactor.mask(f"skip-missing, {MISSING}") == f"skip-missing, {MISSING}"


T = TypeVar("T")


class Box(TypedDict, Generic[T]):
    content: T


class User(BaseModel):
    password: str


class Vendors(BaseModel):
    vendor: str


@dataclass
class Login:
    password: str


@pytest.mark.parametrize(
    ("name", "annotation", "value", "shown"),
    [
        ("host", str, "hunter-two", "hunter-two"),
        ("box", Box[str], {"content": "hunter-two"}, "hunter-two"),
        ("api_token", str, "hunter-two", MASK),
        ("api_keys", Vendors, Vendors(vendor="hunter-two"), MASK),
        ("options", dict[str, str], {"password": "hunter-two"}, MASK),
        ("rows", list[Any], [{"token": "hunter-two"}], MASK),
        ("rows", tuple[Any, ...], ({"token": "hunter-two"},), MASK),
        ("anything", Any, User(password="hunter-two"), MASK),
        ("login", Login, Login("hunter-two"), MASK),
        ("code", SecretStr | None, SecretStr("hunter-two"), MASK),
        ("box", Box[SecretStr], {"content": SecretStr("hunter-two")}, MASK),
        ("unhashable", frozenset[Annotated[SecretStr, {"note": []}]], frozenset([SecretStr("hunter-two")]), MASK),
    ],
)
def test_a_problem_masks_what_is_secret_by_name_value_or_type(tars_fleet, name, annotation, value, shown) -> None:
    model = create_model("App", __base__=Settings, __cls_kwargs__={"service": "app"}, **{name: (annotation, value)})
    live = tars_fleet.join(model)
    live.set_problem("upstream", "refuses hunter-two")
    tars_fleet.settle()
    assert list(live.status.problems) == [f"upstream: refuses {shown}"]
