"""Where the inputs of two settings objects differ.

The objects themselves may not show it: a validator can replace a password with its hash, or erase it.
"""

from collections.abc import Iterable, Mapping
from typing import Any

from pydantic import BaseModel

from tars_settings.protocol.names import join_names, keys_above
from tars_settings.settings.annotations import types_in
from tars_settings.settings.fields import fields_of_types, input_at, path_to
from tars_settings.settings.provenance import LocalValues, Provenance
from tars_settings.settings.state.object_tree import (
    MISSING,
    ORDER,
    AttributePath,
    Tree,
    differences,
    leaves,
    reorderings,
)


def changed_inputs(model: type[BaseModel], before: Provenance, after: Provenance) -> set[AttributePath]:
    """Return the paths at which a pushed, assigned or local value differs."""
    changed = differences(_pushed(before), _pushed(after))
    changed |= _replaced_dicts(model, before.whole_keys ^ after.whole_keys)
    changed |= differences(_assigned(before), _assigned(after))
    if is_read_again(before.local, after.local):
        changed |= differences(_values_in(before.local.values), _values_in(after.local.values))
        changed |= differences(_values_in(before.local.above or {}), _values_in(after.local.above or {}))
    return {_by_field_names(model, path) for path in changed} | _reordered_dicts(model, before, after)


def has_input(model: type[BaseModel], provenance: Provenance, path: AttributePath) -> bool:
    """Return whether a push, an assignment or a local source sets the value at a path, or replaces its parent."""
    value: Any = provenance.requested
    for name in path:
        if isinstance(value, dict):
            value = value.get(name, MISSING)
    if value is not MISSING or any(path[: len(pinned)] == pinned for pinned in provenance.pinned):
        return True
    fields = path_to(model, join_names(path))
    return bool(fields) and input_at(provenance.local.values, [it.inputs or (it.name,) for it in fields]) is not MISSING


def is_read_again(before: LocalValues, after: LocalValues) -> bool:
    """Return whether two sets of local values come from separate reads of the sources."""
    return before.by_source is not after.by_source


def _pushed(provenance: Provenance) -> dict[AttributePath, Any]:
    values = _values_in(provenance.requested)
    if not provenance.unused:
        return values
    return {path: value for path, value in values.items() if provenance.unused.isdisjoint(keys_above(join_names(path)))}


def _replaced_dicts(model: type[BaseModel], whole_keys: Iterable[str]) -> set[AttributePath]:
    """Return the paths of the *whole_keys* that are dicts, not models.

    A dict that is pushed whole replaces its default, even if it is empty, so it is a change in itself. A model that is
    pushed whole only updates its default.
    """
    paths = set()
    for key in whole_keys:
        fields = path_to(model, key)
        if fields and not fields_of_types(types_in(fields[-1].annotation)):
            paths.add(tuple(field.name for field in fields))
    return paths


def _reordered_dicts(model: type[BaseModel], before: Provenance, after: Provenance) -> set[AttributePath]:
    """Return the `ORDER` path of each dict that was pushed whole and has changed its order. Models have no order."""
    whole_keys = before.whole_keys & after.whole_keys
    if not whole_keys:
        return set()
    paths = reorderings(Tree(before.requested), Tree(after.requested))
    keys = whole_keys.intersection(join_names(path[:-1]) for path in paths)
    return {(*path, ORDER) for path in _replaced_dicts(model, keys)}


def _assigned(provenance: Provenance) -> dict[AttributePath, Any]:
    return {path: provenance.local.assigned[path].value for path in provenance.pinned}


def _values_in(tree: Mapping[str, Any]) -> dict[AttributePath, Any]:
    """Return the leaves of an input. An empty object sets nothing."""
    return {path: value for path, value in leaves(dict(tree)).items() if type(value) is not dict or value}


def _by_field_names(model: type[BaseModel], path: AttributePath) -> AttributePath:
    """Return a path with its aliases resolved. If the class has no such key, return the nearest one above it."""
    for depth in range(len(path), 0, -1):
        if fields := path_to(model, join_names(path[:depth])):
            return tuple(field.name for field in fields)
    return path
