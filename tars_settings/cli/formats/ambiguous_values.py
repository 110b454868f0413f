"""Warns about values that are valid, but probably not what their author meant."""

import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from tars_settings.cli.terminal.output import warn
from tars_settings.fleet.snapshot import FleetSnapshot
from tars_settings.schema.model import Schema, options_of, schemas_below
from tars_settings.schema.parsing import Number
from tars_settings.text import quote_argument

_BOOLEANS = {"true": "true", "yes": "true", "on": "true", "false": "false", "no": "false", "off": "false"}
_LEADING_ZERO = re.compile(r"[-+]?0\d")


def warn_of_boolean_strings(snapshot: FleetSnapshot, scope: str, values: Mapping[str, Any]) -> None:
    """Warn about each string such as `false` or `no` that no type converts, so that workers get a truthy string."""
    schema = snapshot.schema(scope)
    # No worker has reported its settings. Any of them may be a `bool`, which converts the string, so do not warn.
    if not schema.properties:
        return
    for key, value in snapshot.mask(scope, values).items():
        for name, scalar, parts in _walk_scalars(key, value, schema.find(key)):
            if not isinstance(scalar, str) or scalar.lower() not in _BOOLEANS or not _accepts_both(parts):
                continue
            boolean = _BOOLEANS[scalar.lower()]
            if name == key:
                hint = f"use {quote_argument(key)}:={boolean} with push, or {boolean} in YAML"
            else:
                hint = f"write {boolean} without quotes"
            warn(f"{name} is set to the string '{scalar}'. For a boolean, {hint}")


def warn_of_leading_zeros(values: Mapping[str, Any]) -> None:
    """Warn about each number from a file such as `0644`, which YAML 1.1 reads as octal or as a string."""
    for key, value in values.items():
        for name, scalar, _ in _walk_scalars(key, value, []):
            if isinstance(scalar, Number) and _LEADING_ZERO.match(scalar):
                # The warning leaves out the number itself, which can be a secret such as a PIN.
                warn(
                    f"{name} has a leading zero, and is read as a decimal number. "
                    "For an octal number, start it with 0o. For a string, put it in quotes"
                )


def _accepts_both(parts: Sequence[Schema]) -> bool:
    """Return whether a type accepts a string as well as a boolean, so that workers convert neither."""
    options = options_of(parts)
    if {"boolean", "string"} <= {option.type for option in options if not option.choices}:
        return True
    return bool(parts) and all(option.is_any for option in options)


def _walk_scalars(name: str, value: Any, parts: Sequence[Schema]) -> Iterator[tuple[str, Any, Sequence[Schema]]]:
    """Yield the name, value and schemas of everything in a value that is neither a list nor a dict."""
    options = options_of(parts)
    if isinstance(value, dict):
        for entry, item in value.items():
            yield from _walk_scalars(f"{name}.{entry}", item, schemas_below(options, entry))
    elif isinstance(value, list):
        lists = [option for option in options if option.type == "array" or option.is_any]
        for index, item in enumerate(value):
            item_parts = [_item_schema(option, index) for option in lists]
            yield from _walk_scalars(f"{name}[{index}]", item, item_parts)
    else:
        yield name, value, parts


def _item_schema(option: Schema, index: int) -> Schema:
    if index < len(option.prefix_items):
        return option.prefix_items[index]
    return option.items or Schema()
