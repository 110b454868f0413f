"""The names under which a class reads a setting. A field that was renamed keeps its old name as an alias."""

from collections.abc import Iterable, Sequence
from itertools import product
from typing import Any

from tars_settings.limits import MAX_OPTIONS
from tars_settings.protocol.names import join_names, names_in
from tars_settings.schema.model import Schema, options_of, schemas_below


def find_names(schema: Schema, key: str) -> list[str]:
    """Return the names under which a class reads a key, its own name first. Empty if it has no such setting."""
    parts = [schema]
    paths: list[tuple[str, ...]] = [()]
    for name in names_in(key):
        options = options_of(parts)
        names = find_field_names(options, name)
        parts = _parts_below(options, names[0])
        if not parts:
            return []
        paths = [(*path, last) for path, last in product(paths, names)][:MAX_OPTIONS]
    found = [join_names(path) for path in paths]
    return found if len(found) > 1 else [key]


def find_own_name(schema: Schema, key: str) -> str:
    """Return the key under which a class lists a pushed key. Empty if the class has no such setting.

    The pushed key may contain aliases, or start with an environment variable instead of a field name.
    """
    if schema.find(key):
        return key
    first, dot, rest = key.partition(".")
    if first not in schema.properties and first in schema.fields_by_variable:
        key = schema.fields_by_variable[first] + dot + rest
    return next(iter(find_names(schema, key)), "")


def rename_fields(parts: Sequence[Schema], value: Any) -> Any:
    """Return a pushed value with the aliases of nested models replaced by field names. *parts* describe the value."""
    if not (parts and isinstance(value, dict)):
        return value
    options = options_of(parts)
    renamed = {}
    for alias, inner in value.items():
        name = find_field_names(options, alias)[0]
        renamed[name] = rename_fields(_parts_below(options, name), inner) if isinstance(inner, dict) else inner
    return renamed


def find_field_names(options: Sequence[Schema], name: str) -> list[str]:
    """Return the name and the aliases of the field that answers to *name*. A dict entry has only its name."""
    for option in options:
        if name in option.properties:
            return list(dict.fromkeys((name, *option.properties[name].names)))
    for option in options:
        if field := option.fields_by_alias.get(name):
            return list(dict.fromkeys((field, *option.properties[field].names)))
    return [name]


def _parts_below(options: Iterable[Schema], name: str) -> list[Schema]:
    return schemas_below(options, name)[:MAX_OPTIONS]
