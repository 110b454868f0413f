"""Parsing of user-supplied strings into values, according to a service's schema.

A string is interpreted as pydantic-settings would interpret it in a worker's environment. Shorthands, such as `10m` for
a duration or `a,b` for a list, apply only to strings that would be invalid there.
"""

import json
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from datetime import timedelta
from typing import Any

from tars_settings.schema.choices import match_choices
from tars_settings.schema.encoding import to_json
from tars_settings.schema.model import Schema, type_name
from tars_settings.schema.validation import ValueValidator, validation_error

_DURATION = re.compile(r"(?:(\d+)d)?(?:(\d+)h)?(?:(\d+)m)?(?:(\d+(?:\.\d+)?)s?)?", re.IGNORECASE)
_DECIMAL_COMMA = re.compile(r"[+-]?(0,\d+|\d+,(\d{1,2}|\d{4,}))")
"""Matches `0,7` and `12,5`, but not `1,234`, where the comma could be a thousands separator."""
_LIST = re.compile(r"(?!\s*')[^]\[{}\"]*(?<!')")
"""A list without brackets. A string with brackets is probably JSON whose quotes the shell has stripped."""
_STRUCTURED_FORMATS = ("uri", "multi-host-uri", "uuid", "ip", "email", "date", "time", "duration")
"""String formats for which a word such as `null` is never a valid value."""
_ISO_DURATION = re.compile(r"P(\d+D)?(?:T(\d+H)?(\d+M)?([\d.]+S)?)?")
"""ISO 8601 durations that have a short form, such as 1h30m for PT1H30M."""
MAX_INLINE_JSON_LENGTH = 40
_UNKNOWN = Schema()
_INTEGER = Schema("integer")
_ANY = Schema("any")
"""The item type of a known but untyped list or dict."""


class Number(str):
    """A number as written in a file. Only the setting's type determines whether `1.10` may become 1.1."""

    def read(self) -> int | float:
        """Return the numeric value. Raises ValueError."""
        if self.startswith(("0x", "0o")):
            number = int(self, 0)
            str(number)  # Raises ValueError if there are too many digits.
            return number
        return int(self) if self.lstrip("+-").isdecimal() else float(self)


def parse_duration(text: str) -> float:
    """Parse a duration such as `90`, `90s`, `10m` or `1h30m` into seconds. Raises ValueError if it is invalid."""
    match = _DURATION.fullmatch(text.strip())
    if match is None or not any(match.groups()):
        raise ValueError(f"{text!r} is not a duration: expected a value such as 90s, 10m or 1h30m")
    days, hours, minutes, seconds = (float(part or 0) for part in match.groups())
    return ((days * 24 + hours) * 60 + minutes) * 60 + seconds


def parse_texts(schemas: Sequence[Schema], texts: Mapping[str, Any]) -> dict[str, Any]:
    """Convert user-supplied strings, and values loaded from files, into the JSON values to push.

    If the schemas of different services or versions disagree about a string, it is pushed unparsed, and each worker
    parses it.
    """
    result = {}
    for key, value in texts.items():
        known = [schema for schema in schemas if schema.find(key)]
        if type(value) is str:
            candidates = [parse_text(schema, key, value) for schema in known or [_UNKNOWN]]
        else:
            types = [schema.find(key) for schema in known] or [[]]
            candidates = [match_choices(parts, parse_value(parts, value)) for parts in types]
        is_unambiguous = len(set(map(repr, candidates))) == 1 or not isinstance(value, str)
        if is_unambiguous or any(validation_error(schema, key, str(value)) for schema in known):
            result[key] = candidates[0]
        else:
            result[key] = str(value)
    return result


def parse_value(parts: Sequence[Schema], value: Any) -> Any:
    """Convert a value loaded from a file to JSON. *parts* are its schemas, empty if no worker defines it."""
    options = [option for part in parts for option in part.options]
    anything = [_ANY] if parts else []
    if isinstance(value, Number):
        number = value.read()
        if not parts:
            return _guess(str(value))
        has_digits = isinstance(number, int) or repr(number) == value
        return number if has_digits or all(option.format != "decimal" for option in options) else str(value)
    if isinstance(value, str) and any(option.format == "duration" for option in options):
        candidates = _parse_durations(options, [value]) if ValueValidator(parts).validation_error(value) else ()
        return next(map(to_json, candidates), value)
    if isinstance(value, list):
        items = [option.items for option in options if option.items]
        return [parse_value(items or anything, item) for item in value]
    if isinstance(value, dict):
        inner = {name: [part for option in options if (part := option.below(name))] for name in value}
        return {name: parse_value(inner[name] or anything, item) for name, item in value.items()}
    return to_json(value)  # TOML has dates and times.


def parse_text(schema: Schema, key: str, text: str) -> Any:
    """Parse a user-supplied string into the JSON value to push. The result is not necessarily valid.

    Numbers, booleans, durations, lists and objects are converted. Any other string is pushed unchanged, and workers
    parse it like an environment variable.
    """
    if schema.env and text == schema.env.parse_none_str:
        return None
    parts = schema.find(key)
    if all(part == _UNKNOWN for part in parts):
        return _guess(text)
    options = [option for part in parts for option in part.options]
    parsers = {part.parser for part in (*parts, *options)}
    is_json = "text" not in parsers and any(option.type in ("array", "object") for option in options)
    text = match_choices(parts, text)
    decoded = match_choices(parts, _decode(text)) if is_json else text  # Mirrors pydantic-settings.
    is_container = isinstance(decoded, list | dict)
    if parsers != {""}:
        return decoded if is_container else text
    if decoded is None or _means_none(options, text):
        return None
    type_ = ValueValidator(parts)
    shorthands = (match_choices(parts, value) for value in _parse_shorthands(options, text))
    for value in (decoded, *(() if is_container else (text, *shorthands))):
        with suppress(ValueError):
            return _normalize(value, type_.convert(value))
    return decoded if value == text else value  # Prefer the list, so that the error points at the invalid item.


def write_text(schema: Schema, key: str, value: Any) -> str | None:
    """Format a value as a string that `parse_text` parses back to it. None stays None.

    A list is formatted with one item per line where that round-trips, and as JSON otherwise.
    """
    if value is None:
        return None
    if isinstance(value, str) and (parts := schema.find(key)):
        match = _ISO_DURATION.fullmatch(value)
        return "".join(filter(None, match.groups())).lower() if match and type_name(parts[0]) == "duration" else value
    if isinstance(value, str | list):
        items = [value] if isinstance(value, str) else value
        text = "\n".join(item if isinstance(item, str) else json.dumps(item) for item in items)
        if parse_text(schema, key, text) == value:
            return text
    text = json.dumps(value, ensure_ascii=False)
    return text if len(text) <= MAX_INLINE_JSON_LENGTH else json.dumps(value, ensure_ascii=False, indent=2)


def _guess(text: str) -> Any:
    """Parse a string without a schema, as JSON only where a worker with a string setting can recover the input."""
    value = _decode(text)
    if isinstance(value, list | dict) or (value is not None and json.dumps(value) == text and value == value):
        return value
    return text


def _decode(text: str) -> Any:
    """Decode JSON, or return the string unchanged if it is not valid JSON."""
    with suppress(ValueError, RecursionError):
        return json.loads(text)
    return text


def _means_none(options: Iterable[Schema], text: str) -> bool:
    """Return whether the input is `null` and stands for None, which requires that it is not a valid string value."""
    texts = [
        option for option in options if option.type == "string" and not option.format.startswith(_STRUCTURED_FORMATS)
    ]
    is_word = any(not option.choices or text in option.choices for option in texts)
    return text.strip().lower() == "null" and not is_word and any(option.type == "null" for option in options)


def _parse_shorthands(options: Sequence[Schema], text: str) -> Iterator[Any]:
    """Yield the shorthand interpretations of a string that would be invalid as an environment variable."""
    yield from _parse_durations(options, [text])
    if isinstance(quoted := _decode(text), str) and quoted != text:
        yield quoted
    if any(option.type == "number" for option in options) and _DECIMAL_COMMA.fullmatch(text.strip()):
        yield float(text.replace(",", "."))
    for option in options:
        with suppress(ValueError):
            number = ValueValidator([_INTEGER]).convert(text)
            yield from (choice for choice in option.choices if choice == number)
        if option.type == "array" and _LIST.fullmatch(text):
            items = _split_items(text)
            yield from filter(None, [list(_parse_durations(option.items.options if option.items else (), items))])
            yield items


def _split_items(text: str) -> list[str]:
    """Split a list without brackets at line breaks, or at commas if it is a single line. Skip empty items."""
    lines = [line.strip() for line in text.split("\n") if line.strip()]
    return lines if len(lines) > 1 else [item.strip() for line in lines for item in line.split(",") if item.strip()]


def _parse_durations(options: Iterable[Schema], texts: Sequence[str]) -> Iterator[timedelta]:
    """Parse strings such as `10m` or `-1.5` as durations. Yield nothing unless the type allows durations."""
    if any(option.format == "duration" for option in options):
        for read_seconds in (float, parse_duration):
            with suppress(ValueError, OverflowError):
                yield from [timedelta(seconds=read_seconds(text)) for text in texts]
                return


def _normalize(value: Any, converted: Any) -> Any:
    """Return the JSON value to push, given the input and pydantic's conversion of it.

    Strings keep their spelling, except that durations are normalised, and numbers and booleans become JSON scalars.
    """
    result = to_json(converted)
    if isinstance(value, str):
        if isinstance(converted, float) and value.strip().isdecimal():
            return int(value)
        return value if isinstance(result, str) and not isinstance(converted, timedelta) else result
    return value if value == result else result
