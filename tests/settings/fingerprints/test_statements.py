"""Finding the assignments and classes of a module without parsing all of it."""

import ast

import pytest

from tars_settings.settings.fingerprints.statements import Statement, defined_names, outline

SOURCE = """\
# LIMIT = 0
LIMIT = 1

first = second = (
    2
)
typed: int = 3
call(LIMIT=4)
other = dict(LIMIT=5)
thing.LIMIT = 6

@for_function
def function():
    LIMIT = 7

@outer
@inner(1)
class Decorated(Base):
    # a comment
    LIMIT = 8

    def method(self):
        return 9
class Plain: size = 10
if True:
    LIMIT = 11
LIMIT = 12"""


@pytest.mark.parametrize(
    ("name", "texts"),
    [
        ("LIMIT", ["LIMIT = 1", "LIMIT = 12"]),
        ("first", ["first = second = (\n    2\n)"]),
        ("second", ["first = second = (\n    2\n)"]),
        ("typed", ["typed: int = 3"]),
        ("int", []),
        ("size", []),
        ("unknown", []),
    ],
)
def test_only_top_level_assignments_to_a_name_are_found(name: str, texts: list[str]) -> None:
    assert outline(SOURCE).assignments(name) == texts


def test_a_class_consists_of_its_decorators_header_and_body() -> None:
    assert outline(SOURCE).classes == {
        "Decorated": [
            ("@outer", 0),
            ("@inner(1)", 0),
            ("class Decorated(Base):", 0),
            ("LIMIT = 8", 1),
            ("def method(self):", 1),
            ("return 9", 2),
        ],
        "Plain": [("class Plain: size = 10", 0)],
    }


def test_an_outline_ends_at_the_first_invalid_token() -> None:
    assert outline('a = 1\nb = """\na = 2\n').assignments("a") == ["a = 1"]


@pytest.mark.parametrize(
    ("text", "types"),
    [("a = 1; b()", [ast.Assign, ast.Expr]), ("if a:", [ast.If]), ("@decorator", [ast.ClassDef]), ("else:", [])],
)
def test_a_logical_line_is_parsed_without_its_body(text: str, types: list[type]) -> None:
    assert [type(node) for node in Statement(text, 0).parse()] == types


def test_the_text_of_a_node_is_the_lines_that_contain_it() -> None:
    statement = Statement("call(\n  a,\n  [b,\n  c],\n)", 0)
    assert statement.text_of(statement.parse()[0].value.args[1]) == "  [b,\n  c],"


@pytest.mark.parametrize(
    ("text", "names"), [("a = b.c = d = 1", {"a", "d"}), ("a: b = c", {"a"}), ("f(a=b)", {"a"}), ("a += b", set())]
)
def test_assignments_and_keyword_arguments_define_names(text: str, names: set[str]) -> None:
    assert {name for node in ast.walk(ast.parse(text)) for name in defined_names(node)} == names
