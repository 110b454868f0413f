"""What a pushed JSON value means for a field: a text means the same as in the environment."""

import json
from collections.abc import Iterable, Sequence
from contextlib import suppress
from functools import lru_cache
from types import GenericAlias
from typing import Any, get_args, get_origin

from pydantic import SecretStr
from pydantic_settings import BaseSettings, EnvSettingsSource

from tars_settings.settings.fields import Field, find_field, types_in

_STRING_TYPES = (str, SecretStr)
_COLLECTIONS = (tuple, set, frozenset)


def to_field_input(model: type[BaseSettings], field: Field, value: Any) -> Any:
    """Return the input for a field that stands for a pushed value.

    It is a copy, because several settings objects are made from one push, and users may change theirs.
    """
    annotation = field.annotation
    if annotation in (str, int, float, bool) and isinstance(value, str) == (annotation is str):
        return value  # This is the usual case, and fast.
    types = types_in(annotation)
    if isinstance(value, str):
        return _parse_string(model, field, types, value)
    if value is not None and types and types[0] in _STRING_TYPES and len(types) == 1:
        # An operator who did not know the type has pushed the text `5` as a number. Blanks would be a guess.
        text = json.dumps(value, ensure_ascii=False)
        return value if " " in text else text
    return to_input([annotation], value)


def _parse_string(model: type[BaseSettings], field: Field, types: Sequence[Any], text: str) -> Any:
    """Return what pydantic-settings makes of a text in the environment."""
    # For a union, the operator has decoded everything that is not a text.
    if field.info is None or len(types) != 1 or not isinstance(types[0], type | GenericAlias):
        return text
    try:
        return _string_parser(model).prepare_field_value(field.name, field.info, text, value_is_complex=False)
    except KeyboardInterrupt:
        raise
    except BaseException:  # The validation explains what is wrong.
        return text


@lru_cache(maxsize=64)
def _string_parser(model: type[BaseSettings]) -> EnvSettingsSource:
    source = EnvSettingsSource(model)
    source.env_vars = {}  # It only converts texts, and reads none.
    return source


def to_input(annotations: Iterable[Any], value: Any) -> Any:
    """Return a copy of a JSON value, in which objects have the names that pydantic takes, and lists the right type."""
    if not isinstance(value, list | dict):
        return value
    types = [type_ for annotation in annotations for type_ in types_in(annotation)]
    if isinstance(value, list):
        inner_annotations = [argument for type_ in types for argument in get_args(type_)]
        items = [to_input(inner_annotations, inner) for inner in value]
        collection = get_origin(types[0]) if len(types) == 1 else None
        with suppress(TypeError):  # Strict fields accept no list in place of a tuple or set, but a set has no lists.
            return collection(items) if collection in _COLLECTIONS else items
        return items
    result = {}
    for name, inner in value.items():
        field = find_field(types, name)
        input_name = field.input_in(value) if field and field.inputs else name
        result[input_name] = to_input([field.annotation] if field else [], inner)
    return result
