"""Validation of values on the operator's side, with a pydantic-core validator built from the workers' schema."""

import re
from collections.abc import Sequence
from typing import Any

from tars_settings.limits import MAX_OPTIONS, MAX_STATUS_TEXT_LENGTH
from tars_settings.mask import mask_value
from tars_settings.schema.encoding import encode_value, is_ambiguous
from tars_settings.schema.model import Schema

MAX_NODES = 1_000
"""Any fleet member can publish a schema, so a type with more nodes than this is not validated."""
MAX_WORK = 10_000_000
"""Validation is also skipped if the number of nodes times the length of the value exceeds this."""
MAX_DEPTH = 20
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
"""The pydantic-core type for each JSON Schema format or type."""
_NUMBER_CONSTRAINTS = {"ge": "minimum", "gt": "exclusive_minimum", "le": "maximum", "lt": "exclusive_maximum"}
_CONSTRAINTS = {
    **dict.fromkeys(("int", "float", "decimal"), _NUMBER_CONSTRAINTS),
    "str": {"min_length": "min_length", "max_length": "max_length"},
    "list": {"min_length": "min_items", "max_length": "max_items"},
}
_LIST = """a list such as a,b or ["a","b"]"""
_IN_SHELL = {
    **dict.fromkeys(("list", "tuple"), """a list such as a,b or '["a","b"]' in single quotes"""),
    "dict": """an object such as '{"a": 1}' in single quotes""",
}
"""The entries of `_EXPECTED` whose examples need quoting in a shell."""
_EXPECTED = {
    "int": "an integer such as 16000",
    "float": "a number such as 0.5",
    "decimal": "a number such as 0.5",
    "bool": "true or false",
    "string": "a string: put it in quotes",
    "list": _LIST,
    "tuple": _LIST,
    "dict": """an object such as {"a": 1}""",
    "time_delta": "a duration such as 10m or PT10M",
    "datetime": "a time such as 2026-01-31T23:59:00Z",
    "date": "a date such as 2026-01-31",
    "time": "a time such as 23:59",
}
"""A description of the expected input, by the prefix of pydantic's error type."""


class ValueValidator:
    """Validates values as far as the schema allows. The workers' own validation is authoritative."""

    def __init__(self, parts: Sequence[Schema]) -> None:
        self._is_secret = any(part.secret for part in parts)
        self._nodes_left = MAX_NODES
        from pydantic_core import SchemaError, SchemaValidator  # Deferred: read-only commands do not need it.

        type_ = self._union(parts, 0)
        try:
            self._validator = SchemaValidator(type_ if self._nodes_left >= 0 else {"type": "any"})
        except (SchemaError, OverflowError):  # The schema has unusable constraints.
            self._validator = SchemaValidator({"type": "any"})

    def convert(self, value: Any) -> Any:
        """Return the value as pydantic coerces it. Raises ValueError if it is invalid."""
        if (MAX_NODES - self._nodes_left) * len(str(value)) > MAX_WORK:
            return value
        return self._validator.validate_python(value)

    def validation_error(self, value: Any, secret_name: str = "", *, for_shell: bool = True) -> str | None:
        """Return an error message such as `must be at most 1`, or None if the value appears valid.

        The message quotes a short string, unless its type, its content or *secret_name* marks it as secret.
        """
        try:
            self.convert(value)
        except ValueError as error:
            is_short = isinstance(value, str) and 0 < len(value) <= MAX_SHOWN_LENGTH
            is_shown = is_short and mask_value(value, self._is_secret, secret_name) == value
            message = _format_error(error, for_shell) + (f", not {value!r}" if is_shown else "")
            return message[:MAX_STATUS_TEXT_LENGTH]
        return None

    def _union(self, parts: Sequence[Schema], depth: int) -> Any:
        options = [option for part in parts for option in part.options][:MAX_OPTIONS]
        self._nodes_left -= len(options)
        if not options or self._nodes_left < 0 or depth > MAX_DEPTH:
            return {"type": "any"}
        types = [self._member(option, depth + 1) for option in options]
        if any(part.parser for part in (*parts, *options)):
            # Custom parsers can accept more than the schema does. Strings still exclude numbers: 1.10 would become
            # `1.1`.
            is_text = {type_["type"] for type_ in types} <= {"str", "none"}
            return {"type": "nullable", "schema": {"type": "str"}} if is_text else {"type": "any"}
        # No field is named `|`, so this label identifies union members in an error's location.
        return types[0] if len(types) == 1 else {"type": "union", "choices": [(type_, "|") for type_ in types]}

    def _member(self, schema: Schema, depth: int) -> Any:
        if schema.choices:
            return {"type": "literal", "expected": list(schema.choices)}
        kind = _KINDS.get(schema.format) or _KINDS.get(schema.type, "any")
        limits = {name: getattr(schema, limit) for name, limit in _CONSTRAINTS.get(kind, {}).items()}
        type_: dict[str, Any] = {"type": kind} | {name: limit for name, limit in limits.items() if limit is not None}
        others = schema.additional_properties
        if kind == "list" and schema.prefix_items:
            return {"type": "tuple", "items_schema": [self._union([item], depth) for item in schema.prefix_items]}
        if kind == "list" and schema.items:
            return type_ | {"items_schema": self._union([schema.items], depth)}
        if kind == "dict" and schema.properties:
            fields = {name: self._field(schema, name, part, depth) for name, part in schema.properties.items()}
            return {"type": "typed-dict", "fields": fields, "extra_behavior": "allow" if others else "forbid"}
        return type_ | ({"values_schema": self._union([others], depth)} if isinstance(others, Schema) else {})

    def _field(self, schema: Schema, name: str, part: Schema, depth: int) -> Any:
        aliases = [[alias] for alias in (*part.names, name)]
        is_required = name in schema.required
        type_ = self._union([part], depth)
        return {"type": "typed-dict-field", "schema": type_, "required": is_required, "validation_alias": aliases}


def validation_error(schema: Schema, key: str, value: Any, *, for_shell: bool = True) -> str | None:
    """Validate a value against one schema. Return the error message, or None if the value appears valid."""
    parts = schema.find(key)
    if parts and is_ambiguous(parts, value):
        return f"cannot be a {type(value).__name__}: workers would take it for another type. Push a string or a number"
    return ValueValidator(parts).validation_error(
        encode_value(key, value), schema.secret_name(key), for_shell=for_shell
    )


def _format_error(error: Any, for_shell: bool) -> str:
    """Format a pydantic ValidationError as one message. Each member of a union can contribute an error."""
    texts = []
    for line in error.errors(include_url=False, include_input=False, include_context=False)[:MAX_OPTIONS]:
        message = re.sub("^[A-Z][a-z]+ should ", "must ", line["msg"]).partition(" after validation")[0]
        message = message.replace("greater than or equal to", "at least").replace("less than or equal to", "at most")
        if line["type"].endswith(("type", "parsing", "from_float", "inexact")):
            examples = _EXPECTED | _IN_SHELL if for_shell else _EXPECTED
            expected = next((text for kind, text in examples.items() if line["type"].startswith(kind)), "")
            message = f"must be {expected}" if expected else message
        path = [part for part in line["loc"] if part != "|"]
        place = [f"item {part + 1}" if isinstance(part, int) else f"entry {part!r}" for part in path]
        if line["type"] == "missing":
            message = "is missing"
        elif place and message == line["msg"]:  # Pydantic's own sentence has its own subject.
            place[-1] += ":"
        if not line["type"].startswith("none"):
            texts.append(f"{', '.join(place)} {message}".lstrip())
    return " or ".join(dict.fromkeys(texts))
