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

from tars_settings.durations import parse_duration
from tars_settings.schema.aliases import find_field_names
from tars_settings.schema.choices import match_choices
from tars_settings.schema.encoding import nested_too_deeply, to_json
from tars_settings.schema.model import Schema, options_of, schemas_below, schemas_of_item, type_name
from tars_settings.schema.validation import ValueValidator, validation_error

_DECIMAL_COMMA = re.compile(r"[+-]?(0,\d+|\d+,(\d{1,2}|\d{4,}))")
"""Matches `0,7` and `12,5`, but not `1,234`, where the comma could be a thousands separator."""
_LIST = re.compile(r"(?!\s*')[^]\[{}\"]*(?<!')")
"""A list without brackets. A string with brackets is probably JSON whose quotes the shell has stripped."""
_STRUCTURED_FORMATS = ("uri", "multi-host-uri", "uuid", "ip", "email", "date", "time", "duration")
"""String formats for which a word such as `null` is never a valid value."""
_ISO_DURATION = re.compile(r"P(\d+D)?(?:T(\d+H)?(\d+M)?([\d.]+S)?)?")
"""ISO 8601 durations that have a short form, such as 1h30m for PT1H30M."""
_SCALAR_TYPES = ("boolean", "integer", "number", "null")
MAX_INLINE_JSON_LENGTH = 40
_UNKNOWN = Schema()
_NUMBER = Schema(any_of=(Schema("integer"), Schema("number")))
_ANY = Schema("any")
"""The item type of a known but untyped list or dict."""


class Number(str):
    """A number as written in a file. Only the setting's type determines whether `1.10` may become 1.1."""

    def read(self) -> int | float:
        """Return the numeric value. Raises ValueError."""
        if self.startswith(("0x", "0o")):
            number = int(self, 0)
            # Call `str` only to fail early: it raises ValueError if the number has too many digits to print.
            str(number)
            return number
        return int(self) if self.lstrip("+-").isdecimal() else float(self)


class UnquotedKey(str):
    """A key of a YAML mapping that is written as a number, a boolean or null. JSON has only strings as keys."""


def parse_texts(schemas: Sequence[Schema], texts: Mapping[str, Any]) -> dict[str, Any]:
    """Convert user-supplied strings, and values loaded from files, into the JSON values to push.

    If the schemas of different services or versions disagree about a string, it is pushed unparsed, and each worker
    parses it. Raises PushError for a value that is nested too deeply to parse.
    """
    result = {}
    for key, value in texts.items():
        try:
            result[key] = _parse_for_all(schemas, key, value)
        except RecursionError:
            raise nested_too_deeply(key) from None
    return result


def _parse_for_all(schemas: Sequence[Schema], key: str, value: Any) -> Any:
    known = [schema for schema in schemas if schema.find(key)]
    if not known:
        return _parse_unknown(value)
    candidates = [_parse_input(schema, key, value) for schema in known]
    schemas_agree = len(set(map(repr, candidates))) == 1
    return candidates[0] if schemas_agree else _parse_disputed(known, key, value, candidates)


def parse_stored(schemas: Sequence[Schema], key: str, value: Any) -> Any:
    """Return a pushed value with strings such as `"5"` converted, if every worker reads them as numbers or booleans."""
    parts = _find_in_all(schemas, key)
    return value if ValueValidator(parts).validation_error(value) else parse_value(parts, value)


def _find_in_all(schemas: Iterable[Schema], key: str) -> list[Schema]:
    """Return the types that several schemas give a key. Together, they act as a union."""
    parts = []
    for schema in schemas:
        parts += schema.find(key)
    return parts


def _parse_unknown(value: Any) -> Any:
    """Convert a string or a value from a file to JSON, for a key that no worker defines."""
    return _guess(value) if type(value) is str else parse_value([], value)


def _parse_input(schema: Schema, key: str, value: Any) -> Any:
    """Convert a string or a value from a file to JSON, according to a schema that defines the key."""
    # Not `isinstance`: `Number` is a subclass of `str`, but comes from a file, and must go to `parse_value`.
    if type(value) is str:
        return parse_text(schema, key, value)
    parts = schema.find(key)
    return match_choices(parts, parse_value(parts, value))


def _parse_disputed(schemas: Sequence[Schema], key: str, value: Any, candidates: Sequence[Any]) -> Any:
    """Return the value to push if the schemas parse it differently: the value with its strings left unparsed.

    If a schema rejects that value, return one of the *candidates*, which are the schemas' own results. Prefer one that
    all schemas accept.
    """
    if isinstance(value, str):
        unparsed = str(value)
    else:
        parts = _find_in_all(schemas, key)
        unparsed = match_choices(parts, parse_value(parts, value))
    for candidate in (unparsed, *candidates):
        if not any(validation_error(schema, key, candidate) for schema in schemas):
            return candidate
    return candidates[0]


def parse_value(parts: Sequence[Schema], value: Any, *, has_parser: bool = False) -> Any:
    """Convert a value loaded from a file to JSON. *parts* are its schemas, empty if no worker defines it.

    *has_parser* is whether the value is inside one with a custom parser, which may depend on getting strings.
    """
    if isinstance(value, Number):
        return _parse_number(parts, value)
    options = options_of(parts)
    has_parser = has_parser or any(part.parser for part in (*parts, *options))
    if isinstance(value, str):
        return _parse_string(parts, value, has_parser=has_parser)

    # If a known setting has untyped items, as in a bare `list`, parse them with `_ANY`. Without any schema, they would
    # be treated as an unknown setting, whose type is guessed.
    untyped = [_ANY] if parts else []
    if isinstance(value, list):
        items = []
        for position, item in enumerate(value):
            items.append(parse_value(schemas_of_item(options, position) or untyped, item, has_parser=has_parser))
        return items
    if isinstance(value, dict):
        entries = {}
        for name, item in value.items():
            own_name, *_ = find_field_names(options, name)
            plain_name = str(name) if isinstance(name, UnquotedKey) else name
            entries[plain_name] = parse_value(schemas_below(options, own_name) or untyped, item, has_parser=has_parser)
        return entries
    # The value may be a date or a time from a TOML file, which JSON needs as a string.
    return to_json(value)


def _parse_number(parts: Sequence[Schema], written: Number) -> Any:
    """Return a number from a file, or its text if the setting may need digits that a float drops, as in `1.10`."""
    number = written.read()
    if not parts:
        return _guess(str(written))
    keeps_digits = isinstance(number, int) or repr(number) == written
    if not keeps_digits and _allows_format(options_of(parts), "decimal"):
        return str(written)
    return number


def _parse_string(parts: Sequence[Schema], text: str, *, has_parser: bool) -> Any:
    """Return a string from a file as it is, unless it can only stand for a boolean, a number or a duration."""
    options = options_of(parts)
    if options and not has_parser and all(option.type in _SCALAR_TYPES for option in options):
        return None if _means_none(options, text) else _choose_interpretation(parts, text, text)
    if not _allows_format(options, "duration"):
        return to_json(text)
    if not ValueValidator(parts).validation_error(text):
        return text
    durations = _parse_durations(options, [text])
    return to_json(durations[0]) if durations else text


def _allows_format(options: Iterable[Schema], format_: str) -> bool:
    return any(option.format == format_ for option in options)


def parse_text(schema: Schema, key: str, text: str) -> Any:
    """Parse a user-supplied string into the JSON value to push. The result is not necessarily valid.

    Numbers, booleans, durations, lists and objects are converted. A choice gets its declared spelling, and `null`
    becomes None unless the setting accepts a string. Workers parse what remains a string like an environment variable.
    """
    if schema.env and text == schema.env.parse_none_str:
        return None
    parts = schema.find(key)
    if all(part == _UNKNOWN for part in parts):
        return _guess(text)

    members = options_of(parts)
    # Flatten a second time, because a member can itself be a union, as in `Alias | None` where `Alias` is `int | str`.
    options = options_of(members)
    parsers = {part.parser for part in (*parts, *members, *options)}
    text = match_choices(parts, text)
    decoded = text
    if "text" not in parsers and any(option.type in ("array", "object") for option in options):
        # Decode the string as JSON, as pydantic-settings does with the environment variable of a list or dict.
        decoded = match_choices(parts, _decode(text))

    is_null = decoded is None or _means_none(options, text)
    # Return None unless the setting has a custom parser, which may give `null` another meaning. Check only `parts`: a
    # parser on a union's member, such as `Type` in `Type | None`, never receives None.
    if is_null and not any(part.parser for part in parts):
        return None
    has_custom_parser = parsers != {""}
    has_nested_union = options != members
    # With a custom parser or a nested union, only the workers can tell whether `5` means a number or a string. So leave
    # such text unconverted.
    if has_custom_parser or has_nested_union:
        is_allowed_string = isinstance(decoded, str) and any(option.type == "string" for option in options)
        return decoded if is_allowed_string or isinstance(decoded, list | dict) else text
    return _choose_interpretation(parts, text, decoded)


def _choose_interpretation(parts: Sequence[Schema], text: str, decoded: Any) -> Any:
    """Return the first valid interpretation of a string, or else the one that gives the most useful error.

    *decoded* is what pydantic-settings would make of the string.
    """
    candidates = [decoded]
    if isinstance(decoded, list | dict):
        with suppress(RecursionError):
            # Strings inside the JSON may be shorthands, as in `["10m"]`. Convert them as in a value from a file.
            with_shorthands = parse_value(parts, decoded)
            if with_shorthands != to_json(decoded):
                candidates.append(with_shorthands)
    else:
        candidates.append(text)
        for shorthand in _parse_shorthands(options_of(parts), text):
            candidates.append(match_choices(parts, shorthand))

    validator = ValueValidator(parts)
    for candidate in candidates:
        with suppress(ValueError):
            return _normalize(candidate, validator.convert(candidate))

    # No candidate is valid, so return the one with the most useful error, normally the last. For `1,x`, the list gives
    # an error about the item `x`, whereas the plain string gives only "not a list".
    last = candidates[-1]
    return decoded if last == text else last


def write_text(schema: Schema, key: str, value: Any) -> str | None:
    """Format a value as a string that `parse_text` parses back to it. None stays None.

    A list is formatted with one item per line where that round-trips, and as JSON otherwise.
    """
    if value is None:
        return None
    if isinstance(value, str):
        parts = schema.find(key)
        if parts and type_name(parts[0]) == "duration":
            return _shorten_duration(value)
        if parts or parse_text(schema, key, value) == value:
            return value
    elif isinstance(value, list):
        lines = "\n".join(map(_format_item, value))
        if parse_text(schema, key, lines) == value:
            return lines

    inline = json.dumps(value, ensure_ascii=False)
    if len(inline) <= MAX_INLINE_JSON_LENGTH:
        return inline
    return json.dumps(value, ensure_ascii=False, indent=2)


def _shorten_duration(text: str) -> str:
    """Return the short form of an ISO 8601 duration, or the string unchanged if it has none."""
    match = _ISO_DURATION.fullmatch(text)
    if match is None:
        return text
    return "".join(match.groups(default="")).lower()


def _format_item(item: Any) -> str:
    return item if isinstance(item, str) else json.dumps(item)


def _guess(text: str) -> Any:
    """Parse a string for a setting whose type is unknown.

    JSON lists and objects are decoded. A number or boolean is decoded only if encoding it gives the same text, so that
    a worker whose setting is a string can recover the input: `5` becomes a number, but `1.10` stays a string.
    """
    value = _decode(text)
    if isinstance(value, list | dict):
        return value
    is_nan = value != value
    if value is None or is_nan:
        return text
    return value if json.dumps(value) == text else text


def _decode(text: str) -> Any:
    """Decode JSON, or return the string unchanged if it is not valid JSON."""
    with suppress(ValueError, RecursionError):
        return json.loads(text)
    return text


def _means_none(options: Sequence[Schema], text: str) -> bool:
    """Return whether the input is `null` and stands for None, which requires that it is not a valid string value."""
    if text.strip().lower() != "null":
        return False
    for option in options:
        holds_words = option.type == "string" and not option.format.startswith(_STRUCTURED_FORMATS)
        if holds_words and (not option.choices or text in option.choices):
            return False
    return any(option.type == "null" for option in options)


def _parse_shorthands(options: Sequence[Schema], text: str) -> Iterator[Any]:
    """Yield the shorthand interpretations of a string that would be invalid as an environment variable."""
    yield from _parse_durations(options, [text])

    unquoted = _decode(text)
    if isinstance(unquoted, str) and unquoted != text:
        yield unquoted

    allows_floats = any(option.type == "number" for option in options)
    if allows_floats and _DECIMAL_COMMA.fullmatch(text.strip()):
        yield float(text.replace(",", "."))

    for option in options:
        yield from _parse_number_choices(option, text)
        if option.type == "array" and _LIST.fullmatch(text):
            yield from _parse_lists(option, text)


def _parse_number_choices(option: Schema, text: str) -> list[Any]:
    """Return the choices that equal the number in a string. A `Literal[1, 2]` does not accept the string itself."""
    try:
        number = ValueValidator([_NUMBER]).convert(text)
    except ValueError:
        return []
    return [choice for choice in option.choices if choice == number]


def _parse_lists(option: Schema, text: str) -> Iterator[list[Any]]:
    """Yield a list without brackets as a list of durations if it can be one, and then as a list of strings."""
    items = _split_items(text)
    if option.items:
        durations = _parse_durations(option.items.options, items)
        if durations:
            yield durations
    yield items
    if option.items and _allows_format(option.items.options, "duration"):
        # If no interpretation is valid, the user sees the error for the last one. So end with a list in which the valid
        # durations are converted: for `10m,1h30`, the error then names only `1h30`.
        yield parse_value([option], items)


def _split_items(text: str) -> list[str]:
    """Split a list without brackets at line breaks, or at commas if it is a single line. Skip empty items."""
    lines = [line.strip() for line in text.split("\n") if line.strip()]
    if len(lines) != 1:
        return lines
    return [item.strip() for item in lines[0].split(",") if item.strip()]


def _parse_durations(options: Iterable[Schema], texts: Sequence[str]) -> list[timedelta]:
    """Parse strings such as `10m` or `-1.5` as durations. Empty unless the type allows durations and all are valid."""
    if not _allows_format(options, "duration"):
        return []
    for read_seconds in (float, parse_duration):
        with suppress(ValueError, OverflowError):
            return [timedelta(seconds=read_seconds(text)) for text in texts]
    return []


def _normalize(value: Any, converted: Any) -> Any:
    """Return the JSON value to push, given the input and pydantic's conversion of it.

    Strings keep their spelling, except that durations are normalised, and numbers and booleans become JSON scalars.
    """
    result = to_json(converted)
    if not isinstance(value, str):
        return value if value == result else result
    if isinstance(converted, float) and value.strip().isdecimal():
        return int(value)
    if isinstance(result, str) and not isinstance(converted, timedelta):
        return value
    return result
