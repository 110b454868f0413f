"""Python values as the JSON that is pushed.

Commands push texts and numbers. So this module does not load pydantic, and knows its objects by their attributes.
"""

from collections.abc import Mapping, Sequence, Set
from dataclasses import fields, is_dataclass
from decimal import Decimal
from math import isfinite
from typing import Any

import msgspec

from tars_settings.errors import PushError
from tars_settings.protocol.lines import is_nested_too_deeply
from tars_settings.schema.model import Schema

_OLD_DECIMAL = [("number", ""), ("string", "")]
"""The types and formats by which workers with 0.1.0 describe a decimal number."""


def encode_value(key: str, value: Any) -> Any:
    """Return a Python value as the JSON that is pushed for a key. Raises PushError."""
    try:
        text = msgspec.json.encode(to_json(value))
        if not is_nested_too_deeply(text):  # Otherwise, what follows could raise RecursionError.
            return msgspec.json.decode(text)  # raises for half a character
    except RecursionError:
        pass
    except (TypeError, ValueError) as error:
        raise PushError(f"{key} cannot be pushed, because JSON cannot express its value: {error}") from None
    raise PushError(f"{key} cannot be pushed, because its value has too many levels: 50 are possible")


def to_json(value: Any) -> Any:
    """Return a Python value as JSON. Secrets are revealed, because pushes are encrypted.

    Raises ValueError, TypeError or RecursionError if JSON cannot express the value.
    """
    if hasattr(value, "get_secret_value"):
        return to_json(value.get_secret_value())
    if _is_model(value):
        return {name: to_json(inner) for name, inner in value}
    if is_dataclass(value) and not isinstance(value, type):
        return {field.name: to_json(getattr(value, field.name)) for field in fields(value)}
    if isinstance(value, Mapping):
        return {str(to_json(key)): to_json(inner) for key, inner in value.items()}
    if isinstance(value, Sequence | Set) and not isinstance(value, str | bytes | bytearray):
        return [to_json(inner) for inner in value]
    if isinstance(value, float) and not isfinite(value):
        return str(value)  # pydantic takes `inf` and `nan` for a number, and JSON does not have them.
    from pydantic_core import to_jsonable_python  # not needed to read values

    return to_jsonable_python(value)


def _is_model(value: Any) -> bool:
    return hasattr(type(value), "model_fields")


def is_ambiguous(parts: Sequence[Schema], value: Any) -> bool:
    """Return whether workers could take the JSON of a Python value for a value of another type.

    JSON has no dates, for example. If a setting can be a date or a text, a date would arrive as a text.
    """
    if isinstance(value, str | int | dict | None) or _is_model(value) or (isinstance(value, float) and isfinite(value)):
        return False
    options = [option for part in parts for option in part.options if option.type != "null"]
    if isinstance(value, Decimal) and [(option.type, option.format) for option in options] == _OLD_DECIMAL:
        return False
    if isinstance(value, list):
        items = [option.items for option in options if option.items]
        return any(is_ambiguous(items, item) for item in value[:1])
    return len(options) != 1 or options[0].is_any
