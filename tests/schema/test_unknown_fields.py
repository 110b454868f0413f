"""Unknown fields in lists and dicts, compared with what plain pydantic drops, for each model and container."""

import dataclasses
from collections.abc import Sequence
from typing import Annotated, Any, Literal

import pydantic
import pytest
from pydantic import (
    AliasChoices,
    AliasPath,
    BaseModel,
    BeforeValidator,
    Field,
    RootModel,
    create_model,
    model_validator,
)
from pydantic.json_schema import SkipJsonSchema
from pydantic_settings import BaseSettings
from typing_extensions import TypedDict

from tars_settings import Settings
from tars_settings.schema.model import parse_schema
from tars_settings.schema.unknown_fields import find_unknown_fields
from tars_settings.settings.schema_builder import encode_schema

MARK = 4711
ITEMS = [{"size": MARK}, {"SIZE": MARK}, {"sise": MARK}, {"old": MARK}, {"box": [MARK]}]


def define(default=0, annotation=int, **config):
    return create_model("Item", __config__={"frozen": True, **config}, size=(annotation, default))


def rename(item):
    return {"size": item.get("old", 0)}


class Migrated(BaseModel):
    size: int = 0
    _rename = model_validator(mode="before")(rename)


class Wrapped(BaseModel):
    size: int = 0
    _rename = model_validator(mode="wrap")(lambda item, handler: handler(rename(item)))


class Checked(BaseModel, extra="allow"):
    size: int = 0
    _check = model_validator(mode="after")(lambda self: self)


class Constructed(BaseModel):
    size: int = 0

    def __init__(self, **values):
        super().__init__(**rename(values))


class AnyCase(BaseSettings, extra="ignore"):
    size: int = 0


class Tree(BaseModel):
    size: int = 0
    children: "list[Tree]" = []


@dataclasses.dataclass
class Standard:
    size: int = 0


@pydantic.dataclasses.dataclass
class WithPath:
    size: int = Field(0, validation_alias=AliasPath("box", 0))


class Typed(TypedDict, total=False):
    size: int


class TypedWithAlias(TypedDict, total=False):
    size: Annotated[int, Field(alias="old")]


class Other(BaseModel):
    kind: Literal["other"] = "other"
    old: int = 0


def tagged(item):
    holder = create_model("Holder", kind=(Literal["holder"], ...), inner=(item, ...))
    return list[Annotated[holder | Other, Field(discriminator="kind")] | None]


EXACT = {
    "plain": define(),
    "alias": define(Field(0, alias="old"), populate_by_name=True),
    "choices": define(Field(0, validation_alias=AliasChoices("size", AliasPath("old")))),
    "generator": define(alias_generator=str.upper, populate_by_name=True),
    "serialization alias": define(Field(0, serialization_alias="old")),
    "allow": define(extra="allow"),
    "skipped field": create_model("Item", old=(int, 0), size=(SkipJsonSchema[int], 0)),
    "union": define() | Other,
    "root": RootModel[define()],
    "recursive": Tree,
    "dataclass": Standard,
    "typed dict": Typed,
    "dict": dict[str, Any],
    "any": Any,
}
CAUTIOUS = {
    "only alias": define(Field(0, alias="old")),  # Workers also accept the field's name.
    "path": define(Field(0, validation_alias=AliasChoices("old", AliasPath("box", 0)))),
    "dataclass with path": WithPath,
    "typed dict with alias": TypedWithAlias,
    "model validator": Migrated,
    "item validator": Annotated[define(), BeforeValidator(rename)],
    "wrap validator": Wrapped,
    "allow with a validator": Checked,
    "constructor": Constructed,
    "settings": AnyCase,
    "model or dict": define() | dict[str, Any],
}
CONTAINERS = {
    "list": (lambda item: list[item], lambda item: [item]),
    "optional sequence": (lambda item: Sequence[item] | None, lambda item: [item]),
    "used twice": (lambda item: tuple[item, item | None], lambda item: [item, None]),
    "pair": (lambda item: tuple[int, item], lambda item: [1, item]),
    "nested": (lambda item: tuple[list[item], ...], lambda item: [[item]]),
    "dict of lists": (lambda item: dict[str, list[item]], lambda item: {"a": [item]}),
    "list of dicts": (lambda item: list[dict[str, item]], lambda item: [{"a": item}]),
    "dict": (lambda item: dict[str, item], lambda item: {"a": item}),
    "optional dict of dicts": (lambda item: dict[str, dict[str, item | None]] | None, lambda item: {"a": {"b": item}}),
    "model in a dict": (
        lambda item: dict[str, create_model("Holder", inner=(item, ...))],
        lambda item: {"a": {"inner": item}},
    ),
    "tagged union": (tagged, lambda item: [{"kind": "holder", "inner": item}]),
}


def types_of(annotation, extra="ignore"):
    model = create_model("App", __base__=Settings, __cls_kwargs__={"extra": extra}, items=(annotation, None))
    return parse_schema(encode_schema(model)).find("items")


@pytest.mark.parametrize("container", CONTAINERS)
@pytest.mark.parametrize("kind", EXACT | CAUTIOUS)
def test_a_field_is_unknown_only_if_pydantic_drops_it(kind, container):
    wrap_type, wrap_value = CONTAINERS[container]
    annotation = wrap_type((EXACT | CAUTIOUS)[kind])
    parts, plain = types_of(annotation), pydantic.TypeAdapter(annotation)
    for item in ITEMS:
        dropped = [] if str(MARK) in repr(plain.validate_python(wrap_value(item))) else list(item)
        found = [field.name for field in find_unknown_fields(parts, wrap_value(item))]
        assert found == dropped or (kind in CAUTIOUS and not found), item


def test_the_items_of_a_set_are_checked():
    assert list(find_unknown_fields(types_of(set[define()]), [{"sise": 1}])) == [((0,), "sise", ("size",))]


@pytest.mark.parametrize("item", [Standard, Typed])
def test_a_type_that_inherits_extra_allow_has_no_unknown_field(item):
    assert not list(find_unknown_fields(types_of(list[item], extra="allow"), [{"sise": 1}]))
    assert not list(find_unknown_fields(types_of(dict[str, item], extra="allow"), {"a": {"sise": 1}}))


def test_a_field_that_is_reported_in_another_way_is_left_out():
    assert not list(find_unknown_fields(types_of(define()), {"sise": 1}))
    assert not list(find_unknown_fields(types_of(list[define(extra="forbid")]), [{"sise": 1}]))
