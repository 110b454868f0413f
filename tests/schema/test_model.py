"""What a schema says about its settings."""

from typing import Any

import pytest
from msgspec import UNSET

from tars_settings.mask import MASK, mask_value
from tars_settings.schema.model import (
    DECIMAL_TEXT,
    Schema,
    SettingInfo,
    describe,
    holds_strings,
    mask_defaults,
    parse_schema,
    parse_setting_infos,
    type_name,
)

TEXT, INTEGER, NULL = Schema("string"), Schema("integer"), Schema("null")


def model(**fields: Schema) -> Schema:
    return Schema("object", properties=fields)


def test_the_options_of_a_union_are_its_members_without_the_string_form_of_a_decimal() -> None:
    assert Schema(any_of=(INTEGER, DECIMAL_TEXT, NULL)).options == (INTEGER, NULL)
    assert Schema(one_of=(INTEGER, TEXT)).options == (INTEGER, TEXT)
    assert TEXT.options == (TEXT,)


def test_only_a_schema_without_type_choices_and_format_allows_everything() -> None:
    assert Schema(description="Anything").is_any
    assert not any(it.is_any for it in (TEXT, Schema(enum=(1,)), Schema(const=None), Schema(format="date")))


@pytest.mark.parametrize(
    ("part", "is_masked"),
    [
        (TEXT, True),
        (Schema("string", "binary"), True),
        (Schema("array", "tuple", items=TEXT), True),
        (Schema(any_of=(Schema("string", "path"), TEXT)), True),
        (Schema("string", "path"), False),
        (Schema("string", enum=("hush", "loud")), False),
        (Schema("string", secret=False), False),
    ],
)
def test_the_name_makes_free_text_secret_unless_the_class_opts_out(part: Schema, is_masked: bool) -> None:
    assert mask_value("hush", key=model(token=part).secret_name("token")) == (MASK if is_masked else "hush")


@pytest.mark.parametrize(
    ("parents", "name"),
    [
        ([Schema("object")], "tokens.a"),
        ([Schema("object", secret=False)], "a"),
        ([Schema("object", secret=False), Schema("object")], "tokens.a"),
        ([Schema("object", secret=False, properties={"a": TEXT})], "tokens.a"),
    ],
)
def test_the_name_of_a_public_dict_does_not_make_its_entries_secret(parents: list[Schema], name: str) -> None:
    assert Schema(any_of=tuple(model(tokens=parent) for parent in parents)).secret_name("tokens.a") == name


@pytest.mark.parametrize(
    ("part", "found"),
    [
        (model(b=TEXT), [TEXT]),
        (model(c=TEXT), []),
        (Schema(any_of=(model(b=TEXT), NULL, model(b=INTEGER))), [TEXT, INTEGER]),
        (Schema("object", additional_properties=INTEGER), [INTEGER]),
        (Schema("object", additional_properties=False), []),
        (Schema("object"), [Schema(parser="text")]),
        (Schema(), [Schema()]),
        (TEXT, []),
    ],
)
def test_a_dotted_key_finds_fields_and_dict_entries(part: Schema, found: list[Schema]) -> None:
    assert model(a=part).find("a.b") == found


def test_a_message_is_parsed_and_an_invalid_one_has_no_settings() -> None:
    assert parse_setting_infos(b'{"properties":{"a":{"type":"integer"}}}') == [SettingInfo("a", "integer")]
    assert parse_schema(b'{"properties":5}') == Schema()


@pytest.mark.parametrize(
    ("key", "part", "default"),
    [
        ("name", Schema("string", default="x"), "x"),
        ("name", Schema("string", default="x", secret=True), UNSET),
        ("listed", Schema("string", default="x"), UNSET),
        ("token", Schema("string", default="x"), MASK),
        ("token", Schema("string", "path", default="x"), "x"),
        ("url", Schema("string", "uri", default="mqtt://ann:x@host"), f"mqtt://ann:{MASK}@host"),
    ],
)
def test_defaults_are_masked_at_any_depth(key: str, part: Schema, default: Any) -> None:
    inner = model(**{key: part})
    schema = Schema(properties={key: part, "a": Schema(any_of=(inner, NULL)), "b": Schema(one_of=(inner, NULL))})
    masked = mask_defaults(schema, {"listed", "a.listed", "b.listed"})
    assert [masked.find(prefix + key)[0].default for prefix in ("", "a.", "b.")] == [default] * 3


@pytest.mark.parametrize(
    ("part", "fields"),
    [
        (INTEGER, {}),
        (Schema("integer", default=0, minimum=1, maximum=2), {"default": 0, "minimum": 1, "maximum": 2}),
        (Schema("integer", exclusive_minimum=0), {"minimum": 0, "excludes_minimum": True}),
        (Schema("integer", exclusive_maximum=0), {"maximum": 0, "excludes_maximum": True}),
        (Schema("integer", default=5, secret=True), {"secret": True}),
        (Schema("integer", default=5, secret=False), {"default": 5}),
        (Schema(any_of=(NULL, Schema("integer", minimum=3))), {"minimum": 3, "nullable": True}),
    ],
)
def test_a_description_has_the_default_and_the_bounds(part: Schema, fields: dict[str, Any]) -> None:
    assert describe(model(a=part)) == [SettingInfo("a", "integer", **fields)]


def test_a_description_lists_the_fields_of_nested_models_with_the_choices_of_all_members() -> None:
    pet = Schema(one_of=(model(kind=Schema(const="cat")), model(kind=Schema(const="dog")), NULL))
    infos = describe(model(pet=pet, age=INTEGER, **{"not a key": TEXT}))
    assert [(info.key, info.choices) for info in infos] == [("pet.kind", ("cat", "dog")), ("age", ())]


@pytest.mark.parametrize(
    ("part", "name", "has_strings"),
    [
        (Schema(), "any value", False),
        (NULL, "any value", False),
        (Schema("string", enum=("a",)), "choice", False),
        (Schema("string", "date-time"), "date and time", False),
        (Schema("array", items=TEXT), "list of text", True),
        (Schema("array", items=Schema()), "list", False),
        (Schema("array", items=Schema("array")), "list", False),
        (Schema(any_of=(INTEGER, TEXT, Schema("string", "path"), NULL)), "integer or text", True),
    ],
)
def test_a_type_has_a_readable_name(part: Schema, name: str, has_strings: bool) -> None:
    assert type_name(part) == name
    assert holds_strings(SettingInfo("a", name)) == has_strings
