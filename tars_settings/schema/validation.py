"""The type of a setting, as a pydantic validator that is built from the schema of its workers."""

import re
from collections.abc import Sequence
from typing import Any

from tars_settings.limits import MAX_OPTIONS, MAX_STATUS_TEXT_LENGTH
from tars_settings.mask import mask_value
from tars_settings.schema.encoding import encode_value, is_ambiguous
from tars_settings.schema.model import Schema

MAX_PARTS = 1_000
"""Any member of the fleet can write a schema. A type with more parts accepts every value."""
MAX_WORK = 10_000_000
"""The same for the number of parts, multiplied by the length of the value."""
MAX_LEVELS = 20
MAX_SHOWN_LENGTH = 40

_KINDS = {
    "duration": "timedelta",
    "date": "date",
    "time": "time",
    "date-time": "datetime",
    "decimal": "decimal",
    "string": "str",
    "integer": "int",
    "number": "float",
    "boolean": "bool",
    "null": "none",
    "array": "list",
    "object": "dict",
}
"""pydantic's name of a type, by the format or the type in a schema."""
_NUMBER_LIMITS = {"ge": "minimum", "gt": "exclusive_minimum", "le": "maximum", "lt": "exclusive_maximum"}
_LIMITS = {
    **dict.fromkeys(("int", "float", "decimal"), _NUMBER_LIMITS),
    "str": {"min_length": "min_length", "max_length": "max_length"},
    "list": {"min_length": "min_items", "max_length": "max_items"},
}
_LIST = """a list such as a,b or '["a","b"]' in single quotation marks"""
_EXPECTED = {
    "int": "a whole number such as 16000",
    "float": "a number such as 0.5",
    "decimal": "a number such as 0.5",
    "bool": "true or false",
    "string": "text: write it in quotation marks",
    "list": _LIST,
    "tuple": _LIST,
    "dict": """an object such as '{"a": 1}' in single quotation marks""",
    "time_delta": "a duration such as 10m or PT10M",
    "datetime": "a time such as 2026-01-31T23:59:00Z",
    "date": "a date such as 2026-01-31",
    "time": "a time such as 23:59",
}
"""What a person can write, by the beginning of the name of pydantic's error."""


class ValueValidator:
    """Accepts what the workers accept, as far as their schema says. They have the last word."""

    def __init__(self, parts: Sequence[Schema]) -> None:
        self._is_secret = any(part.secret for part in parts)
        self._parts_left = MAX_PARTS
        from pydantic_core import SchemaError, SchemaValidator  # not needed to read values

        type_ = self._union(parts, 0)
        try:
            self._validator = SchemaValidator(type_ if self._parts_left >= 0 else {"type": "any"})
        except (SchemaError, OverflowError):  # The limits in the schema are not ordinary numbers.
            self._validator = SchemaValidator({"type": "any"})

    def convert(self, value: Any) -> Any:
        """Return the value as pydantic converts it. Raises ValueError."""
        if (MAX_PARTS - self._parts_left) * len(str(value)) > MAX_WORK:
            return value
        return self._validator.validate_python(value)

    def validation_error(self, value: Any, secret_name: str = "") -> str | None:
        """Return what is wrong with a value, such as `must be at most 1`, or None if it seems valid.

        The message quotes a short string, unless its type, its content or *secret_name* marks it as secret.
        """
        try:
            self.convert(value)
        except ValueError as error:
            is_short = isinstance(value, str) and 0 < len(value) <= MAX_SHOWN_LENGTH
            is_shown = is_short and mask_value(value, self._is_secret, secret_name) == value
            return (_describe(error) + (f", not {value!r}" if is_shown else ""))[:MAX_STATUS_TEXT_LENGTH]
        return None

    def _union(self, parts: Sequence[Schema], level: int) -> Any:
        options = [option for part in parts for option in part.options][:MAX_OPTIONS]
        self._parts_left -= len(options)
        if not options or self._parts_left < 0 or level > MAX_LEVELS:
            return {"type": "any"}
        types = [self._member(option, level + 1) for option in options]
        if any(part.parser for part in (*parts, *options)):
            # Code of the class can accept more than the schema. But a number is not a text: 1.10 would become `1.1`.
            is_text = {type_["type"] for type_ in types} <= {"str", "none"}
            return {"type": "nullable", "schema": {"type": "str"}} if is_text else {"type": "any"}
        # No field has the name `|`. So it shows which parts of an error's location belong to the union.
        return types[0] if len(types) == 1 else {"type": "union", "choices": [(type_, "|") for type_ in types]}

    def _member(self, schema: Schema, level: int) -> Any:
        if schema.choices:
            return {"type": "literal", "expected": list(schema.choices)}
        kind = _KINDS.get(schema.format) or _KINDS.get(schema.type, "any")
        limits = {name: getattr(schema, limit) for name, limit in _LIMITS.get(kind, {}).items()}
        type_: dict[str, Any] = {"type": kind} | {name: limit for name, limit in limits.items() if limit is not None}
        others = schema.additional_properties
        if kind == "list" and schema.prefix_items:
            return {"type": "tuple", "items_schema": [self._union([item], level) for item in schema.prefix_items]}
        if kind == "list" and schema.items:
            return type_ | {"items_schema": self._union([schema.items], level)}
        if kind == "dict" and schema.properties:
            fields = {name: self._field(schema, name, part, level) for name, part in schema.properties.items()}
            return {"type": "typed-dict", "fields": fields, "extra_behavior": "allow" if others else "forbid"}
        return type_ | ({"values_schema": self._union([others], level)} if isinstance(others, Schema) else {})

    def _field(self, schema: Schema, name: str, part: Schema, level: int) -> Any:
        aliases = [[alias] for alias in (*part.names, name)]
        is_required = name in schema.required
        type_ = self._union([part], level)
        return {"type": "typed-dict-field", "schema": type_, "required": is_required, "validation_alias": aliases}


def validation_error(schema: Schema, key: str, value: Any) -> str | None:
    """Return what is wrong with a value by the schema of some workers, or None if it seems valid."""
    parts = schema.find(key)
    if parts and is_ambiguous(parts, value):
        return f"cannot be a {type(value).__name__}: workers would take it for another type. Push a text or a number"
    return ValueValidator(parts).validation_error(encode_value(key, value), schema.secret_name(key))


def _describe(error: Any) -> str:
    """Return the errors of pydantic in plain words. Several members of a union can have one each."""
    texts = []
    for line in error.errors(include_url=False, include_input=False, include_context=False)[:MAX_OPTIONS]:
        message = re.sub("^[A-Z][a-z]+ should ", "must ", line["msg"]).partition(" after validation")[0]
        message = message.replace("greater than or equal to", "at least").replace("less than or equal to", "at most")
        if line["type"].endswith(("type", "parsing", "from_float", "inexact")):
            expected = next((text for kind, text in _EXPECTED.items() if line["type"].startswith(kind)), "")
            message = f"must be {expected}" if expected else message
        place = [f"item {part + 1}" if isinstance(part, int) else part for part in line["loc"] if part != "|"]
        if line["type"] == "missing":
            message = f"{place.pop()} is missing"
        if not line["type"].startswith("none"):
            texts.append(": ".join([*map(str, place), message]))
    return " or ".join(dict.fromkeys(texts))
