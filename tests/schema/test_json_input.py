"""Syntax errors are reported only for input that is meant as JSON."""

from typing import Any

import pytest

from tars_settings.schema.json_input import find_syntax_error
from tars_settings.schema.model import Schema

TEXT, INTEGER, NULL, DICT = Schema("string"), Schema("integer"), Schema("null"), Schema("object")
LIST = Schema("array", items=TEXT)


@pytest.mark.parametrize(
    ("options", "current", "text"),
    [
        ([DICT], None, "a"),
        ([DICT, NULL], None, "a"),
        ([Schema("array", items=Schema(any_of=(DICT, LIST, NULL)))], None, "a"),
        ([LIST], None, " [a"),
        ([LIST, INTEGER], None, "[a"),
        ([], [1], "[a"),
        ([Schema()], {}, "{a"),
        ([Schema("object", parser="json")], None, "a"),
    ],
)
def test_malformed_json_is_reported(options: list[Schema], current: Any, text: str) -> None:
    assert find_syntax_error(options, current, text).startswith("invalid JSON at line 1, column ")


@pytest.mark.parametrize(
    ("parts", "text"),
    [
        ([DICT], '{"a": 1}'),
        ([LIST], "a,b"),
        ([Schema("array")], "a,b"),
        ([Schema("array", items=Schema(any_of=(DICT, TEXT)))], "a,b"),
        ([DICT, INTEGER], "a"),
        ([DICT, TEXT], "{a"),
        ([INTEGER], "[a"),
        ([], "[a"),
        ([Schema(any_of=(DICT, NULL), parser="text")], "{a"),
        ([Schema(any_of=(Schema("object", parser="text"), NULL))], "{a"),
    ],
)
def test_valid_json_and_other_syntaxes_have_no_error(parts: list[Schema], text: str) -> None:
    assert find_syntax_error(parts, None, text) == ""


def test_the_error_has_the_position_and_does_not_quote_the_input() -> None:
    assert find_syntax_error([DICT], {}, '{\n  "hush') == "invalid JSON at line 2, column 3: unterminated string"


def test_a_number_that_python_cannot_read_is_reported() -> None:
    assert "a number is too long" in find_syntax_error([DICT], {}, "1" * 5000)
