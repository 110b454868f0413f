"""Finding the restart-only settings whose values have changed since the application read them."""

import dataclasses
from collections.abc import Iterator, Mapping, Sequence, Set
from typing import Any

from pydantic import BaseModel, RootModel

from tars_settings.protocol.names import join_names
from tars_settings.schema.model import Schema
from tars_settings.settings.fields import needs_restart
from tars_settings.settings.model import Settings
from tars_settings.settings.state.object_tree import MISSING, AttributePath, are_equal


def pending_restart(schema: Schema, old: Settings, new: Settings) -> list[str]:
    """Return the restart-only keys that differ between two objects. A dict is reported as a whole.

    A value that the schema does not describe, such as a dict entry or an extra field, has the flag of its parent.
    Values that the application has assigned are omitted, because a restart would not change them.
    """
    is_restart = bool(needs_restart(type(new)))
    keys = []
    for path in _changes([schema], old, new, (), new.__provenance__.pinned, is_restart=is_restart):
        aliases = [name for name, part in schema.properties.items() if part.common == path[0]]
        keys += [join_names((name, *path[1:])) for name in aliases or path[:1]]
    return list(dict.fromkeys(keys))


def _changes(
    parts: Sequence[Schema], old: Any, new: Any, path: AttributePath, pinned: Set[AttributePath], *, is_restart: bool
) -> Iterator[AttributePath]:
    if path in pinned or old is new:
        return
    before, after = _children(old), _children(new)
    is_leaf = before is None or after is None or (path and type(old) is not type(new))
    if is_leaf and is_restart:
        if not are_equal(old, new):
            yield path
        return
    before, after = before or {}, after or {}
    options = [option for part in parts for option in part.options]
    for name in {**before, **after}:
        fields = [option.properties[name] for option in options if name in option.properties]
        below = fields or [part for option in options if isinstance(part := option.additional_properties, Schema)]
        flag = any(part.restart for part in below) or (is_restart and not fields)
        values = before.get(name, MISSING), after.get(name, MISSING)
        for changed in _changes(below, *values, (*path, name), pinned, is_restart=flag):
            # Validation can rename a dict's entries, so their names may not be the pushed ones.
            yield changed if fields else path or (name,)


def _children(value: Any) -> Mapping[Any, Any] | None:
    """Return the fields or entries of a value, without private or cached attributes. None if it can have neither."""
    if isinstance(value, RootModel):
        return _children(value.root)
    if isinstance(value, BaseModel):
        return {name: vars(value).get(name) for name in type(value).model_fields} | (value.model_extra or {})
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        return {field.name: getattr(value, field.name, None) for field in dataclasses.fields(value)}
    return value if isinstance(value, Mapping) else None
