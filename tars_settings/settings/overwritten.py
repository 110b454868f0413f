"""Finding the pushed values that a class's `__init__`, `model_post_init` or model validators discard.

A value is discarded if the class's code changes it, and the result is what the class has without the push. If the code
only converts the value, as by capping it, the result still depends on the push.

A required setting has no value without the push, and a nested model may not exist without it. There, the code is given
a placeholder instead of the pushed value. Code that converts the value fails on the placeholder, or has another result.
"""

import os
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import lru_cache
from pathlib import PurePath
from typing import Any, NamedTuple

from pydantic import SecretBytes, SecretStr, TypeAdapter, ValidationError

from tars_settings.protocol.merge import merge, whole_keys_of
from tars_settings.protocol.names import KeySet, join_names, names_in, top_level_field
from tars_settings.settings.fields import fields_of, key_at
from tars_settings.settings.model import Settings, has_own_init
from tars_settings.settings.provenance import Provenance
from tars_settings.settings.state.construction import routines_for, routines_of
from tars_settings.settings.state.object_tree import (
    MISSING,
    AttributePath,
    PathSet,
    detached,
    differs_publicly,
    has_type,
    is_immutable,
    is_owner,
    leaves,
    set_child,
    value_at,
)
from tars_settings.settings.validation.attempt import Attempt, run_attempt
from tars_settings.settings.validation.inputs import build_input
from tars_settings.settings.validation.partial_update import fields_validator, run_own_code, with_pushed_names


class _Placeholder:
    """Stands in for a pushed value."""

    def __repr__(self) -> str:
        """Raise, so that no code makes a path or a URL from a placeholder, and then uses that."""
        raise TypeError("a placeholder has no text")


_PLACEHOLDER = _Placeholder()


class _NestedChange(NamedTuple):
    """Pushed values that the code of a nested model or dataclass may have discarded."""

    owner: Any
    owner_path: AttributePath
    paths: list[AttributePath]
    """Relative to the owner."""


def find_overwritten(settings: Settings) -> list[str]:
    """Return the keys whose pushed values the class discards. This can run the class's validators again."""
    model = type(settings)
    provenance: Provenance | None = getattr(settings, "__provenance__", None)
    if not (provenance and provenance.assignments):
        return []
    changed = _find_changed_paths(settings) if _has_own_code(model) else []
    nested_changes = list(_iter_nested_changes(settings, provenance.requested, path=()))
    if not (changed or nested_changes):
        return []

    discarded = _find_discarded(settings, changed)
    for change in nested_changes:
        ignored = _find_ignored(change.owner, change.paths, is_root=False)
        discarded += [(*change.owner_path, *path) for path in ignored]
    # End with the real values, in case the class's code has side effects, such as setting a log level.
    run_attempt(model, None, provenance.local, provenance.assignments, {})
    reported = _reported_paths(provenance)
    return sorted({join_names(path) for path in discarded if not reported.overlaps(path)})


def _reported_paths(provenance: Provenance) -> PathSet:
    """Return the paths that the status reports as overridden or unknown already."""
    return PathSet([*provenance.pinned, *(tuple(names_in(key)) for key in provenance.unused)])


def _has_own_code(model: type[Settings]) -> bool:
    """Return whether any code other than field validators runs while an object of the class is built."""
    return has_own_init(model) or any(routine.field is None for routine in routines_of(model, is_nested=False))


def _find_discarded(settings: Settings, changed: Sequence[AttributePath]) -> list[AttributePath]:
    """Return the *changed* paths at which the settings class's own code gives the same value without the push."""
    if not changed:
        return []
    without = _build_without(settings, changed)
    required = KeySet(without.missing)
    optional = [path for path in changed if not required.overlaps(join_names(path))]
    if without.missing and optional:
        # Put the required settings back, so that the rest can be judged.
        without = _build_without(settings, optional)
    discarded, without_default = [], []
    for path in changed:
        if (
            without.error
            or required.overlaps(join_names(path))
            or value_at(without.settings, _field_of(settings, path)) is MISSING
        ):
            without_default.append(path)
        elif _is_same_at(path, settings, without.settings):
            discarded.append(path)
    return discarded + _find_ignored(settings, without_default, is_root=True)


def _iter_nested_changes(value: Any, pushed: Mapping[str, Any], path: AttributePath) -> Iterator[_NestedChange]:
    """Yield the changes that the nested objects in a *value* may have made to what was *pushed* to them."""
    class_: type = type(value)
    if path and is_owner(value) and routines_of(class_, is_nested=True):
        paths = []
        for inner_path, leaf in leaves(dict(pushed)).items():
            if _may_write(class_, inner_path) and not _is_as_pushed(value_at(value, inner_path), leaf):
                paths.append(inner_path)
        if paths:
            yield _NestedChange(value, path, paths)
    parts = {name: part for name, part in pushed.items() if isinstance(part, dict)}
    contents = with_pushed_names(value) if parts else None
    for name, part in parts.items():
        yield from _iter_nested_changes(value_at(contents, (name,)), part, (*path, name))


def _may_write(owner: type, path: AttributePath) -> bool:
    """Return whether a nested class has code, other than field validators, that can replace the value at a path."""
    for routine in routines_for(owner, path[0], is_nested=True):
        is_stored = any(store.name == path[0] for store in routine.stores)
        if routine.field is None and (is_stored or len(path) > 1 or routine.is_opaque or routine.supplies_input):
            return True
    return False


def _is_as_pushed(held: Any, pushed: Any) -> bool:
    """Return whether an object holds a pushed JSON value, apart from its type and its spelling."""
    if type(pushed) is not type(held) and not is_owner(held):
        with suppress(Exception):  # pydantic may not know the type, and the application's types can raise anything.
            pushed = _adapter_for(type(held)).validate_python(pushed)
    return not differs_publicly(_without_spelling(pushed), _without_spelling(held))


_adapter_for: Callable[[type], TypeAdapter[Any]] = lru_cache(maxsize=64)(TypeAdapter)


def _find_ignored(owner: Any, paths: Sequence[AttributePath], *, is_root: bool) -> list[AttributePath]:
    """Return the paths at which an object's own code gives the same value if it gets a placeholder there."""
    fields = {path: _field_of(owner, path) for path in paths if not _is_consumed(owner, path)}
    ignored = {field for field in set(fields.values()) if _ignores_placeholder(owner, field, is_root=is_root)}
    return [path for path, field in fields.items() if field in ignored]


def _field_of(owner: Any, path: AttributePath) -> AttributePath:
    """Return a path up to its first dict. Trying each entry by itself would take one validation per entry."""
    depth = 1
    while depth < len(path) and is_owner(value_at(owner, path[:depth])):
        depth += 1
    return path[:depth]


def _ignores_placeholder(owner: Any, path: AttributePath, *, is_root: bool) -> bool:
    held = value_at(owner, path)
    if held is MISSING:
        return False
    try:
        trial = detached(owner)
        parent = value_at(trial, path[:-1])
        if parent is value_at(owner, path[:-1]):  # It cannot be copied, and the application must not see a placeholder.
            return False
        set_child(parent, path[-1], _PLACEHOLDER)
        if is_root:
            provenance = owner.__provenance__
            kept = {path[0]: value_at(trial, path[:1])}
            attempt = run_attempt(type(owner), None, provenance.local, provenance.assignments, kept)
            result = None if attempt.error else attempt.settings
        else:
            result = run_own_code(trial)
    except Exception, SystemExit:  # The application's validators can raise anything.
        return False
    # The code may only have moved the value, as from a deprecated field to its successor.
    is_moved = any(leaf is _PLACEHOLDER for leaf in leaves(result).values())
    return not is_moved and not differs_publicly(held, value_at(result, path))


def _find_changed_paths(settings: Settings) -> list[AttributePath]:
    """Return the paths of the pushed values that are no longer what the validation of their fields has made them."""
    provenance = settings.__provenance__
    fields = _validate_fields(settings)
    reported = _reported_paths(provenance)
    changed = []
    for path in leaves(dict(provenance.requested)):
        if path[0] not in fields:
            continue
        pushed, held = value_at(fields, path), value_at(settings, path)
        if not differs_publicly(pushed, held) or reported.overlaps(path) or _is_consumed(settings, path):
            continue
        if differs_publicly(_without_spelling(pushed), _without_spelling(held)):
            changed.append(path)
    return changed


def _is_consumed(owner: Any, path: AttributePath) -> bool:
    """Return whether the class has erased a value after making another from it, such as a password's hash."""
    value = value_at(owner, path)
    is_erased = value is None or (has_type(value, (str, bytes, SecretStr, SecretBytes)) and not value)
    if not is_erased:
        return False
    class_: type = type(owner)
    for routine in routines_of(class_, is_nested=not isinstance(owner, Settings)):
        if any(store.name != path[0] and path[0] in (store.reads or ()) for store in routine.stores):
            return True
    return False


def _validate_fields(settings: Settings) -> Mapping[str, Any]:
    """Return the fields by name, after only their own validation. Those that need a model validator are omitted."""
    model, provenance = type(settings), settings.__provenance__
    assignments = provenance.assignments
    values = build_input(model, merge(assignments), provenance.local, whole_keys_of(assignments)).values
    try:
        try:
            return dict(fields_validator(model, ()).validate_python(detached(values))[0])
        except ValidationError as error:
            invalid = {top_level_field(key_at(model, line["loc"])) for line in error.errors()}
        unchecked = tuple(sorted(invalid & fields_of(model).keys()))
        fields = fields_validator(model, unchecked).validate_python(detached(values))[0]
    except Exception, SystemExit:  # The application's field validators can raise anything.
        return {}
    return {name: value for name, value in fields.items() if name not in unchecked}


def _without_spelling(value: Any) -> Any:
    """Return a value without what classes often normalise, so that `info` still counts if the default is `INFO`."""
    if has_type(value, str):
        return value.strip().rstrip("/").lower()
    if has_type(value, PurePath):
        return os.path.abspath(os.path.expanduser(value))
    if has_type(value, (list, tuple, set, frozenset)) and all(map(is_immutable, value)):
        return set(map(_without_spelling, value))
    return value


def _build_without(settings: Settings, paths: Collection[AttributePath]) -> Attempt[Settings]:
    """Validate the input of an object again, without the assignments that set the *paths*."""
    provenance = settings.__provenance__
    keys = KeySet(map(join_names, paths))
    others = [assignment for assignment in provenance.assignments if not keys.overlaps(assignment.key)]
    return run_attempt(type(settings), None, provenance.local, others, {})


def _is_same_at(path: AttributePath, settings: Settings, other: Settings) -> bool:
    # If a pushed entry is gone, compare the dict around it. The class may only have renamed the entry.
    while len(path) > 1 and value_at(settings, path) is MISSING:
        path = path[:-1]
    return not differs_publicly(value_at(settings, path), value_at(other, path))
