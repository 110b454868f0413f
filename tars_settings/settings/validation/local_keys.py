"""The settings that a process sets itself, by name and source, for its status (H8).

Only names that the class declares are reported. The name of a dict entry or of an extra field is data, which can be as
sensitive as a value: a dict may map API keys to users, for example.
"""

import os
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import filterfalse
from typing import Any, NamedTuple

from pydantic import AliasChoices, AliasPath, BaseModel
from pydantic_core import PydanticUndefined

from tars_settings.limits import MAX_LOCAL_LENGTH, MAX_STATUS_ITEMS, MAX_STATUS_TEXT_LENGTH
from tars_settings.protocol.names import join_names, keys_above
from tars_settings.protocol.status import LocalKeys
from tars_settings.settings.fields import ModelField, fields_of, path_to, types_in, variables
from tars_settings.settings.provenance import ASSIGNMENT, DOTENV, ENVIRONMENT, SOURCE_NAMES, LocalValues
from tars_settings.settings.state.object_tree import AttributePath, are_equal


class LocalKey(NamedTuple):
    """One setting that a process sets itself. See `LocalKeys`."""

    key: str
    source: str
    overridable: bool
    indirect: bool = False


def local_keys(model: type[BaseModel], local: LocalValues) -> list[LocalKey]:
    """Return the settings that the local sources set, each with its highest-precedence source."""
    found: dict[str, LocalKey] = {}

    def add(key: str, source: str, *, overridable: bool, indirect: bool = False) -> None:
        if found.keys().isdisjoint(keys_above(key)):
            overridable = overridable and not any(f.is_local for f in path_to(model, key))
            found[key] = LocalKey(key, source, overridable, indirect)

    sources = list(local.by_source)
    fleet = sources.index("FleetSettingsSource") if "FleetSettingsSource" in sources else len(sources)
    names = {name: SOURCE_NAMES.get(name, name) for name in sources if name != "DefaultSettingsSource"}
    for name in filter(names.__contains__, sources[:fleet]):
        for key in _keys_in([model], local.by_source[name]):
            add(key, names[name], overridable=False)
    # Nested `BaseSettings` classes read their own sources.
    for key in filterfalse(found.__contains__, _keys_in([model], local.above or {})):
        add(key, _nested_source(model, key), overridable=False)
    for name in filter(names.__contains__, sources[fleet:]):
        for key in _keys_in([model], local.by_source[name]):
            add(key, names[name], overridable=True)
    for key, parent in _lost_defaults([model], local.values):
        if cause := next((other for other in found.values() if parent in keys_above(other.key)), None):
            add(key, cause.source, overridable=True, indirect=True)
    return list(found.values())


def assigned_keys(model: type[BaseModel], paths: Iterable[AttributePath]) -> Iterator[LocalKey]:
    """Yield the settings that contain the *paths* to which the application has assigned a value."""
    for path in paths:
        names: list[str] = []
        fields = _declared([model])
        for name in path:
            if name not in fields:
                break
            names.append(name)
            fields = _declared(types_in(fields[name].annotation))
        if names:
            yield LocalKey(join_names(names), ASSIGNMENT, overridable=True)


def group_by_source(keys: Iterable[LocalKey]) -> tuple[LocalKeys, ...] | None:
    """Return the keys in the form of `Status.local`, or None if they exceed its limits."""
    groups: dict[tuple[str, bool, bool], list[str]] = {}
    for key, source, overridable, indirect in dict.fromkeys(keys):
        groups.setdefault((source[:MAX_STATUS_TEXT_LENGTH], overridable, indirect), []).append(key)
    lengths = [len(key) for group in groups.values() for key in group]
    if len(groups) > MAX_STATUS_ITEMS or max(lengths, default=0) > MAX_STATUS_TEXT_LENGTH:
        return None
    if sum(lengths) + 3 * len(lengths) > MAX_LOCAL_LENGTH:
        return None
    return tuple(LocalKeys(source, tuple(group), *flags) for (source, *flags), group in groups.items())


def _declared(types: Sequence[Any]) -> dict[str, ModelField]:
    return {name: field for type_ in reversed(types) for name, field in fields_of(type_).items()}


def _input_of(field: ModelField, values: Mapping[str, Any]) -> Any:
    """Return the value that *values* holds for a field, or PydanticUndefined."""
    if field.inputs and (name := field.input_in(values)) in values:
        return values[name]
    alias = field.info.validation_alias if field.info else None
    choices = alias.choices if isinstance(alias, AliasChoices) else [alias]
    found = (choice.search_dict_for_path(dict(values)) for choice in choices if isinstance(choice, AliasPath))
    return next((value for value in found if value is not PydanticUndefined), PydanticUndefined)


def _keys_in(types: Sequence[Any], values: Mapping[str, Any], path: AttributePath = ()) -> Iterator[str]:
    """Yield the keys of the declared fields that *values* sets."""
    for name, field in _declared(types).items() if values else ():
        if (value := _input_of(field, values)) is PydanticUndefined:
            continue
        inner = types_in(field.annotation)
        if isinstance(value, Mapping) and all(map(fields_of, inner)):
            yield from _keys_in(inner, value, (*path, name))
        else:
            yield join_names((*path, name))


def _lost_defaults(
    types: Sequence[Any], values: Mapping[str, Any], path: AttributePath = ()
) -> Iterator[tuple[str, str]]:
    """Yield the keys that lose their default because a source sets another part of their model, and that model's key.

    With `audio: Audio = Audio(rate=8000)`, setting `audio.gain` makes pydantic take `rate` from the class `Audio`.
    """
    for name, field in _declared(types).items() if values else ():
        inner = types_in(field.annotation)
        if isinstance(value := _input_of(field, values), Mapping) and (parts := _declared(inner)):
            default = field.default
            for part in parts.values():
                shown = getattr(default, part.name, PydanticUndefined)
                is_lost = shown is not PydanticUndefined and not are_equal(shown, part.default)
                if is_lost and _input_of(part, value) is PydanticUndefined:
                    yield join_names((*path, name, part.name)), join_names((*path, name))
            yield from _lost_defaults(inner, value, (*path, name))


def _nested_source(model: type[BaseModel], key: str) -> str:
    names = {name.upper() for upper_key in keys_above(key) for name in variables(model, upper_key)}
    return DOTENV if names.isdisjoint(map(str.upper, tuple(os.environ))) else ENVIRONMENT
