"""Decides whether an edited string is meant as JSON, and locates its syntax errors."""

import json
import re
from collections.abc import Iterable, Sequence
from typing import Any

from tars_settings.schema.model import Schema, options_of

CONTAINERS = ("array", "object")
_LITERAL_TYPES = ("boolean", "integer", "number")


def find_syntax_error(parts: Sequence[Schema], current: Any, text: str) -> str:
    """Return the position and cause of the error in input that is meant as JSON, or else an empty string.

    *parts* are the setting's schemas and *current* is its value. The message never quotes the input.
    """
    if not _is_meant_as_json(parts, current, text):
        return ""
    try:
        json.loads(text)
    except json.JSONDecodeError as error:
        cause = re.sub("( starting)? at$", "", error.msg)
        return f"invalid JSON at line {error.lineno}, column {error.colno}: {cause[0].lower()}{cause[1:]}"
    except ValueError, RecursionError:
        return "invalid JSON: a number is too long, or the nesting is too deep"
    return ""


def _is_meant_as_json(parts: Sequence[Schema], current: Any, text: str) -> bool:
    options = non_null_options(parts)
    if has_text_parser(parts) or any(option.type == "string" for option in options):
        return False
    if needs_json(options):
        return True
    can_be_container = isinstance(current, list | dict) or any(option.type in CONTAINERS for option in options)
    return can_be_container and text.lstrip().startswith(("[", "{"))


def non_null_options(parts: Iterable[Schema]) -> list[Schema]:
    """Return the types that the schemas allow, other than null."""
    return [option for option in options_of(parts) if option.type != "null"]


def find_literal_types(parts: Sequence[Schema]) -> tuple[str, ...]:
    """Return the JSON types that a type accepts as well as a string. Workers convert no string to those."""
    options = options_of(options_of(parts))
    if options and all(option.is_any for option in options):
        return _LITERAL_TYPES
    accepted = {option.type for option in options if not option.choices}
    if "number" in accepted:
        accepted.add("integer")
    return tuple(type_ for type_ in _LITERAL_TYPES if type_ in accepted) if "string" in accepted else ()


def has_text_parser(parts: Sequence[Schema]) -> bool:
    """Return whether the class parses the raw string itself, in which case JSON may not be its syntax."""
    return any(part.parser == "text" for part in (*parts, *non_null_options(parts)))


def needs_json(options: Sequence[Schema]) -> bool:
    """Return whether every value of a type is a dict or a nested list, for which there is no shorthand."""

    def is_nested(option: Schema) -> bool:
        items = non_null_options([option.items] if option.items else [])
        return option.type == "object" or (bool(items) and all(item.type in CONTAINERS for item in items))

    return bool(options) and all(map(is_nested, options))
