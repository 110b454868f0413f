"""The keys that `on_change` and `watch` accept, in the spelling under which a settings object holds their values."""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from enum import Enum, EnumType
from typing import Any, get_args

from pydantic import BaseModel, TypeAdapter, ValidationError

from tars_settings.protocol.names import join_names, names_in
from tars_settings.settings.annotations import types_in
from tars_settings.settings.fields import ModelField, fields_of, find_field, require_field


def resolve_keys(model: type[BaseModel], keys: Sequence[str]) -> tuple[str, ...]:
    """Return the keys, and the key of each value that they name. Raises KeyError if a key can name no value."""
    resolved = []
    for key in keys:
        require_field(model, key)
        paths = list(_iter_paths(model, names_in(key)))
        if not paths:
            advice = "name an entry that the dict can have, or the dict itself"
            raise KeyError(f"{model.__name__} has no setting {key!r}: {advice}")
        # Keep the given key too, because a push may spell a dict's entry in the same way.
        resolved += [key, *map(join_names, paths)]
    return tuple(dict.fromkeys(resolved))


def _iter_paths(annotation: Any, names: Sequence[str]) -> Iterator[tuple[str, ...]]:
    """Yield each path that the *names* can stand for in a value of this type."""
    if not names:
        yield ()
        return
    for type_ in types_in(annotation):
        for field in _find_fields(type_, names[0]):
            for path in _iter_paths(field.annotation, names[1:]):
                yield field.name, *path


def _find_fields(type_: Any, name: str) -> list[ModelField]:
    """Return the fields or entries that a name stands for. Several fields can share an alias."""
    fields = fields_of(type_)
    aliased = [field for field in fields.values() if name in field.inputs]
    if aliased and name not in fields:
        return aliased
    field = find_field([type_], name)
    if field is None:
        return []
    if fields or len(get_args(type_)) != 2:
        return [field]
    key_annotation, _ = get_args(type_)
    entries = []
    for key_type in types_in(key_annotation):
        if (text := _spell_entry(key_type, name)) is not None:
            entries.append(field._replace(name=text))
    return entries


def _spell_entry(key_type: Any, name: str) -> str | None:
    """Return the text of the dict key that a name converts to, as `True` for `true`. None if it converts to none."""
    if not (key_type in (bool, int, float) or isinstance(key_type, EnumType)):
        return name
    members: Mapping[str, Enum] = getattr(key_type, "__members__", {})
    if any(str(member.value) == name for member in members.values()):
        return name
    with suppress(ValidationError):
        key = members[name] if name in members else TypeAdapter(key_type).validate_python(name)
        return str(key.value if isinstance(key, Enum) else key)
    return None
