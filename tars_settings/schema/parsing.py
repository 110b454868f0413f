"""The values that typed texts mean, by the schema of a service.

There is one rule: a text means what pydantic-settings makes of it in the environment of a worker. Only a text that is
not valid there can have another meaning, such as `10m` for a duration or `a,b` for a list.
"""

import json
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from datetime import timedelta
from typing import Any

from tars_settings.schema.encoding import to_json
from tars_settings.schema.model import Schema, type_name
from tars_settings.schema.validation import ValueValidator, validation_error

_DURATION = re.compile(r"(?:(\d+)d)?(?:(\d+)h)?(?:(\d+)m)?(?:(\d+(?:\.\d+)?)s?)?", re.IGNORECASE)
_DECIMAL_COMMA = re.compile(r"[+-]?(0,\d+|\d+,(\d{1,2}|\d{4,}))")
"""`0,7` and `12,5`. But `1,234` can also be a thousand."""
_LIST = re.compile(r"(?!\s*')[^]\[{}\"]*(?<!')")
"""A list without brackets. With some, it was JSON, of which a shell has removed the quotation marks."""
_CODES = ("uri", "multi-host-uri", "uuid", "ip", "email", "date", "time", "duration")
"""Formats of texts that are never a word such as `null`."""
_ISO_DURATION = re.compile(r"P(\d+D)?(?:T(\d+H)?(\d+M)?([\d.]+S)?)?")
"""Durations that have a shorter spelling, such as 1h30m for PT1H30M."""
LONG_JSON = 40
_UNKNOWN = Schema()
_INTEGER = Schema("integer")
_ANY = Schema("any")
"""The type of values in a known list or dict that takes all values."""


class Number(str):
    """A number in a file, as it was written: only the type of its setting says whether `1.10` can become 1.1."""

    def read(self) -> int | float:
        """Return the number. Raises ValueError."""
        if self.startswith(("0x", "0o")):
            number = int(self, 0)
            str(number)  # raises ValueError if it has too many digits
            return number
        return int(self) if self.lstrip("+-").isdecimal() else float(self)


def parse_duration(text: str) -> float:
    """Return the seconds of a duration such as `90`, `90s`, `10m` or `1h30m`. Raises ValueError for anything else."""
    match = _DURATION.fullmatch(text.strip())
    if match is None or not any(match.groups()):
        raise ValueError(f"{text!r} is not a duration: write for example 90s, 10m or 1h30m")
    days, hours, minutes, seconds = (float(part or 0) for part in match.groups())
    return ((days * 24 + hours) * 60 + minutes) * 60 + seconds


def parse_texts(schemas: Sequence[Schema], texts: Mapping[str, Any]) -> dict[str, Any]:
    """Return the JSON values to push for typed texts, and for values from files, by key.

    If a text has several meanings, because releases or services differ, it is pushed and each worker reads it itself.
    """
    result = {}
    for key, value in texts.items():
        known = [schema for schema in schemas if schema.find(key)]
        if type(value) is str:
            meanings = [parse_text(schema, key, value) for schema in known or [_UNKNOWN]]
        else:
            meanings = [parse_value(schema.find(key), value) for schema in known] or [parse_value([], value)]
        is_clear = len(set(map(repr, meanings))) == 1 or not isinstance(value, str)
        if is_clear or any(validation_error(schema, key, str(value)) for schema in known):
            result[key] = meanings[0]
        else:
            result[key] = str(value)
    return result


def parse_value(parts: Sequence[Schema], value: Any) -> Any:
    """Return the JSON for a value in a file. *parts* describe its type, and are empty if no worker knows it."""
    options = [option for part in parts for option in part.options]
    anything = [_ANY] if parts else []
    if isinstance(value, Number):
        number = value.read()
        if not parts:
            return _guess(str(value))
        has_digits = isinstance(number, int) or repr(number) == value
        return number if has_digits or all(option.format != "decimal" for option in options) else str(value)
    if isinstance(value, str) and any(option.format == "duration" for option in options):
        meanings = _durations(options, [value]) if ValueValidator(parts).validation_error(value) else ()
        return next(map(to_json, meanings), value)
    if isinstance(value, list):
        items = [option.items for option in options if option.items]
        return [parse_value(items or anything, item) for item in value]
    if isinstance(value, dict):
        inner = {name: [part for option in options if (part := option.below(name))] for name in value}
        return {name: parse_value(inner[name] or anything, item) for name, item in value.items()}
    return to_json(value)  # TOML has dates and times.


def parse_text(schema: Schema, key: str, text: str) -> Any:
    """Return the JSON value to push for a typed text.

    Numbers, booleans, durations, lists and objects become JSON. Every other text is pushed as it is, and the workers
    read it like their environment. The result can still be invalid.
    """
    if schema.env and text == schema.env.parse_none_str:
        return None
    parts = schema.find(key)
    if all(part == _UNKNOWN for part in parts):
        return _guess(text)
    options = [option for part in parts for option in part.options]
    parsers = {part.parser for part in (*parts, *options)}
    is_json = "text" not in parsers and any(option.type in ("array", "object") for option in options)
    decoded = _decode(text) if is_json else text  # as pydantic-settings does
    is_container = isinstance(decoded, list | dict)
    if parsers != {""}:
        return decoded if is_container else text
    if decoded is None or _means_none(options, text):
        return None
    type_ = ValueValidator(parts)
    for value in (decoded, *(() if is_container else (text, *_other_meanings(options, text)))):
        with suppress(ValueError):
            return _shorten(value, type_.convert(value))
    return decoded if value == text else value  # The error of a list names the wrong item.


def write_text(schema: Schema, key: str, value: Any) -> str | None:
    """Return the text for which `parse_text` returns a value, or None for no value.

    A list has one item on each line, or it is JSON.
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
    return text if len(text) <= LONG_JSON else json.dumps(value, ensure_ascii=False, indent=2)


def _guess(text: str) -> Any:
    """Return JSON if no schema is known. Workers can get the same text back if the setting is a text."""
    value = _decode(text)
    if isinstance(value, list | dict) or (value is not None and json.dumps(value) == text and value == value):
        return value
    return text


def _decode(text: str) -> Any:
    """Return the value of JSON, or any other text as it is."""
    with suppress(ValueError, RecursionError):
        return json.loads(text)
    return text


def _means_none(options: Iterable[Schema], text: str) -> bool:
    """Return whether the word `null` stands for no value: only if the setting cannot be a text."""
    texts = [option for option in options if option.type == "string" and not option.format.startswith(_CODES)]
    is_word = any(not option.choices or text in option.choices for option in texts)
    return text.strip().lower() == "null" and not is_word and any(option.type == "null" for option in options)


def _other_meanings(options: Sequence[Schema], text: str) -> Iterator[Any]:
    """Yield what a text can mean that is not valid in the environment."""
    yield from _durations(options, [text])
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
            yield from filter(None, [list(_durations(option.items.options if option.items else (), items))])
            yield items


def _split_items(text: str) -> list[str]:
    """Return the items of a list without brackets: one on each line, or between commas if there is only one line.

    Empty lines, and empty places between two commas, are not items.
    """
    lines = [line.strip() for line in text.split("\n") if line.strip()]
    return lines if len(lines) > 1 else [item.strip() for line in lines for item in line.split(",") if item.strip()]


def _durations(options: Iterable[Schema], texts: Sequence[str]) -> Iterator[timedelta]:
    """Yield the durations in texts such as `10m` or `-1.5`, if the options allow durations."""
    if any(option.format == "duration" for option in options):
        for read_seconds in (float, parse_duration):
            with suppress(ValueError, OverflowError):
                yield from [timedelta(seconds=read_seconds(text)) for text in texts]
                return


def _shorten(value: Any, converted: Any) -> Any:
    """Return the JSON for a value that pydantic has converted.

    A text stays as it was typed, except that a duration has one form. Numbers, true and false are not texts.
    """
    result = to_json(converted)
    if isinstance(value, str):
        if isinstance(converted, float) and value.strip().isdecimal():
            return int(value)
        return value if isinstance(result, str) and not isinstance(converted, timedelta) else result
    return value if value == result else result
