"""The structure of a value that is masked as a whole, as far as its schemas declare it.

A schema cannot prove that a value is safe to display. `Secret[int]` looks like `int` in a schema, and a push records
only which settings are secret, so a field of a list item may have been a secret when it was pushed. Field names come
from the code, so they are safe to show.
"""

from collections.abc import Iterable, Sequence
from typing import Any

from tars_settings.mask import MASK
from tars_settings.schema.model import Schema, is_secret_string


def outline(value: Any, schemas: Sequence[Schema]) -> Any:
    """Return a value with everything masked, except that models keep their fields and lists of models their items."""
    if isinstance(value, list) and any(item.has_fields for item in _below(schemas, 0)):
        return [outline(item, _below(schemas, 0)) for item in value]
    if isinstance(value, dict) and any(schema.has_fields for schema in schemas):
        fields = {name: _below(schemas, name) for name in value}
        # Show the names only if a schema declares them all. Any other name is pushed data, and could be a secret.
        if all(fields.values()):
            return {name: outline(value[name], fields[name]) for name in value}
    return MASK


def holds_only_secrets(schemas: Sequence[Schema], path: Iterable[str | int] = ()) -> bool:
    """Return whether the part at a path is declared as a secret string, or as a list or dict of those."""
    for step in path:
        schemas = _below(schemas, step)
    options = []
    for schema in schemas:
        options += [option for option in schema.options if option.type != "null"]
    return bool(options) and all(map(_is_secret, options))


def _is_secret(option: Schema) -> bool:
    inner = option.items or option.additional_properties
    if isinstance(inner, Schema) and not (option.properties or option.prefix_items):
        return holds_only_secrets([inner])
    return is_secret_string(option)


def _below(schemas: Sequence[Schema], step: str | int) -> list[Schema]:
    """Return the schemas of a declared field, or of the items of a list."""
    parts = []
    for schema in schemas:
        for option in schema.options:
            part = option.items if isinstance(step, int) else option.properties.get(step)
            if part is not None:
                parts.append(part)
    return parts
