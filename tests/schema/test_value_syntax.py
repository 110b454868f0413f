"""The syntax of values in `docs/reference/values.rst`. Results are compared by `repr`, because 1 == 1.0 == True."""

from datetime import date
from typing import Any

import pytest

from tars_settings.durations import parse_duration
from tars_settings.schema.choices import match_choices
from tars_settings.schema.model import EnvOptions, Schema
from tars_settings.schema.parsing import Number, parse_text, parse_texts, parse_value, write_text

TEXT, INTEGER, FLOAT, NULL, DICT = map(Schema, ("string", "integer", "number", "null", "object"))
DURATION, DECIMAL = Schema("string", "duration"), Schema("number", "decimal")
CAFE, DECOMPOSED = Schema("string", enum=("café", "tea")), "cafe\u0301"


def setting(part: Schema | None) -> Schema:
    """Return a class with the setting `a`, or without it."""
    return Schema("object", properties={"a": part} if part else {"b": TEXT})


def union(*members: Schema) -> Schema:
    return Schema(any_of=members)


def list_of(item: Schema) -> Schema:
    return Schema("array", items=item)


def dict_of(item: Schema) -> Schema:
    return Schema("object", additional_properties=item)


@pytest.mark.parametrize(
    ("part", "text", "value"),
    [
        (INTEGER, "007", 7),
        (INTEGER, "0,7", "0,7"),
        (INTEGER, "10m", "10m"),
        (FLOAT, "2", 2),
        (FLOAT, "2.0", 2.0),
        (union(FLOAT, NULL), "0,7", 0.7),
        (FLOAT, "1,234", "1,234"),
        (TEXT, "[1]", "[1]"),
        (Schema("boolean"), "on", True),
        (Schema("string", "date-time"), "2026-01-31 23:59", "2026-01-31 23:59"),
        (union(DURATION, NULL), "1h30m", "PT1H30M"),
        (DURATION, "PT90S", "PT1M30S"),
        (Schema(enum=(1, 2)), "2", 2),
        (CAFE, '"tea"', "tea"),
        (list_of(CAFE), f"{DECOMPOSED},tea", ["café", "tea"]),
        (list_of(CAFE), f'["{DECOMPOSED}"]', ["café"]),
        (list_of(TEXT), "a, b,", ["a", "b"]),
        (list_of(TEXT), "a,b\n\n c", ["a,b", "c"]),
        (list_of(TEXT), "", []),
        (list_of(TEXT), "[a,b]", "[a,b]"),
        (list_of(INTEGER), '["1"]', [1]),
        (list_of(INTEGER), "1,x", ["1", "x"]),
        (list_of(FLOAT), "[1]", [1]),
        (list_of(DURATION), "1m,2s", ["PT1M", "PT2S"]),
        (Schema("array"), "a,b", ["a", "b"]),
        (union(list_of(INTEGER), TEXT), '["x"]', ["x"]),
        (union(list_of(INTEGER), TEXT), "1.10", "1.10"),
        (union(INTEGER, NULL), " NULL", None),
        (union(DURATION, NULL), "null", None),
        (union(CAFE, NULL), "null", None),
        (union(list_of(TEXT), TEXT, NULL), "null", None),
        (union(TEXT, NULL), "null", "null"),
        (union(CAFE, Schema("string", enum=("null",)), NULL), "null", "null"),
        (INTEGER, "null", "null"),
        (Schema("integer", parser="text"), "7", "7"),
        (Schema("array", parser="text"), "[1]", "[1]"),
        (Schema("array", parser="json"), "[1]", [1]),
        (Schema("array", parser="json"), "1", "1"),
        (Schema("string", enum=("café",), parser="text"), DECOMPOSED, "café"),
        (None, "1.5", 1.5),
        (None, "1.10", "1.10"),
        (None, "[1,2]", [1, 2]),
        (None, "null", "null"),
        (None, "NaN", "NaN"),
    ],
)
def test_text_is_parsed_by_the_type_of_its_setting(part: Schema | None, text: str, value: Any) -> None:
    assert repr(parse_text(setting(part), "a", text)) == repr(value)


def test_a_class_can_have_its_own_word_for_none() -> None:
    schema = Schema("object", properties={"a": TEXT}, env=EnvOptions(parse_none_str="void"))
    assert [parse_text(schema, "a", text) for text in ("void", "x")] == [None, "x"]


@pytest.mark.parametrize(
    ("part", "loaded", "value"),
    [
        (INTEGER, Number("0x1f"), 31),
        (INTEGER, Number("-5"), -5),
        (FLOAT, Number("1.10"), 1.1),
        (union(DECIMAL, NULL), Number("1.10"), "1.10"),
        (DECIMAL, Number("1.5"), 1.5),
        (DECIMAL, Number("0o17"), 15),
        (None, Number("1.10"), "1.10"),
        (None, [Number("1.10")], ["1.10"]),
        (Schema("array"), [Number("1.10")], [1.1]),
        (list_of(DECIMAL), [Number("1.10")], ["1.10"]),
        (dict_of(DECIMAL), {"x": Number("1.10")}, {"x": "1.10"}),
        (setting(TEXT), {"x": Number("1.10")}, {"x": 1.1}),
        (union(DURATION, NULL), "10m", "PT10M"),
        (DURATION, "PT90S", "PT90S"),
        (DURATION, "soon", "soon"),
        (union(DURATION, TEXT), "10m", "10m"),
        (union(DURATION, list_of(DURATION)), ["10m"], ["PT10M"]),
        (TEXT, date(2026, 1, 31), "2026-01-31"),
    ],
)
def test_a_value_from_a_file_is_converted_by_the_type_of_its_setting(
    part: Schema | None, loaded: Any, value: Any
) -> None:
    assert repr(parse_value([part] if part else [], loaded)) == repr(value)


def test_a_hexadecimal_number_that_json_cannot_hold_is_invalid() -> None:
    with pytest.raises(ValueError, match="digits"):
        Number("0x" + "f" * 5000).read()


@pytest.mark.parametrize(
    ("parts", "given", "value"),
    [
        ([], "7", 7),
        ([], Number("7"), 7),
        ([None, TEXT], "7", "7"),
        ([None, INTEGER], "007", 7),
        ([INTEGER, FLOAT], "7", 7),
        ([INTEGER, TEXT], "7", "7"),
        ([DURATION, TEXT], "10m", "PT10M"),
        ([FLOAT, DECIMAL], Number("1.10"), "1.10"),
        ([list_of(INTEGER), list_of(TEXT)], ["7"], ["7"]),
        ([list_of(DURATION), list_of(TEXT)], ["10m"], ["PT10M"]),
        ([list_of(CAFE)], [DECOMPOSED], ["café"]),
    ],
)
def test_text_stays_unparsed_if_classes_disagree_and_all_can_parse_it(
    parts: list[Schema | None], given: Any, value: Any
) -> None:
    assert repr(parse_texts(list(map(setting, parts)), {"a": given})["a"]) == repr(value)


@pytest.mark.parametrize(
    ("part", "value", "text"),
    [
        (union(INTEGER, NULL), None, None),
        (FLOAT, 0.5, "0.5"),
        (TEXT, "PT10M", "PT10M"),
        (DURATION, "P1DT2H30M", "1d2h30m"),
        (DURATION, "-PT5S", "-PT5S"),
        (list_of(TEXT), ["a", "b"], "a\nb"),
        (list_of(Schema("boolean")), [True, False], "true\nfalse"),
        (list_of(TEXT), ["ä,b"], '["ä,b"]'),
        (DICT, {"k": "x" * 31}, '{"k": "' + "x" * 31 + '"}'),
        (DICT, {"k": "x" * 32}, '{\n  "k": "' + "x" * 32 + '"\n}'),
        (None, "word", "word"),
        (None, "7", '"7"'),
    ],
)
def test_a_value_is_written_in_its_shortest_syntax(part: Schema | None, value: Any, text: str | None) -> None:
    assert write_text(setting(part), "a", value) == text


def test_a_duration_adds_up_its_units() -> None:
    assert parse_duration(" 1D2h3m4.5s ") == 86_400 + 7_200 + 180 + 4.5


@pytest.mark.parametrize(
    ("text", "seconds"), [("500ms", 0.5), ("2.5ms", 0.0025), ("5min", 300), ("1h5min30", 3930), ("1m1s250ms", 61.25)]
)
def test_a_duration_may_have_ms_and_min(text: str, seconds: float) -> None:
    assert parse_duration(text) == seconds


def test_durations_inside_json_can_be_shorthands() -> None:
    durations = Schema("array", items=Schema("string", format="duration"))
    assert parse_text(setting(durations), "a", '["500ms", "5min", "PT1H"]') == ["PT0.5S", "PT5M", "PT1H"]


@pytest.mark.parametrize("text", ["", "m", "1m1h", "ms", "5ms1s", "1m1min", "1.5.5ms"])
def test_a_duration_needs_a_number_and_units_in_order(text: str) -> None:
    with pytest.raises(ValueError, match="is not a duration"):
        parse_duration(text)


@pytest.mark.parametrize(
    ("part", "value", "matched"),
    [
        (union(CAFE, INTEGER), DECOMPOSED, "café"),
        (union(CAFE, TEXT), DECOMPOSED, DECOMPOSED),
        (union(CAFE, Schema()), DECOMPOSED, DECOMPOSED),
        (Schema(enum=(1, "fi")), "ﬁ", "fi"),
        (Schema(enum=("é2", "é²")), "e\u0301²", "é²"),
        (Schema(enum=("2", "²")), "₂", "₂"),
        (CAFE, 5, 5),
        (Schema("array", prefix_items=(TEXT,), items=CAFE), [DECOMPOSED] * 2, [DECOMPOSED, "café"]),
        (union(dict_of(CAFE), NULL), {"x": DECOMPOSED}, {"x": "café"}),
    ],
)
def test_a_choice_is_respelled_only_if_nothing_else_can_be_meant(part: Schema, value: Any, matched: Any) -> None:
    assert match_choices([part], value) == matched
