"""Finding the pushed values that a class's `__init__`, `model_post_init` or model validators discard.

A value is discarded if the class's code changes it, and the result is what the class has without the push. If the code
only converts the value, as by capping it, the result still depends on the push.

That comparison shows nothing if the default itself is pushed, the setting is required, or a nested model may not exist
without the push. There, the code is given a placeholder instead of the pushed value, and discards the value if the
result is the same. Only fields that the code can replace outright are tried, so that a class that converts its values
does no more work at a push.
"""

import os
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import lru_cache
from pathlib import PurePath
from typing import Any, NamedTuple

from pydantic import SecretBytes, SecretStr, TypeAdapter, ValidationError

from tars_settings.protocol.merge import Assignment, merge, whole_keys_of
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
    optional = [] if without.error else _select_effective(settings, without, optional)
    discarded = [path for path in optional if _is_same_at(path, settings, without.settings)]
    others = [path for path in set(changed).difference(optional) if _may_replace(settings, path[0])]
    return discarded + _find_ignored(settings, others, is_root=True)


def _select_effective(
    settings: Settings, without: Attempt[Settings], paths: Sequence[AttributePath]
) -> list[AttributePath]:
    """Return the paths at which a push changes what the class's code gets.

    A push of the default, such as `auto`, gives the same result as no push, even if the code only converts it.
    """
    pushed = _validate_fields(settings, settings.__provenance__.assignments)
    unpushed = _validate_fields(settings, without.assignments)
    return [path for path in paths if differs_publicly(value_at(pushed, path), value_at(unpushed, path))]


def _iter_nested_changes(value: Any, pushed: Mapping[str, Any], path: AttributePath) -> Iterator[_NestedChange]:
    """Yield the changes that the objects inside a *value* may have made to what was *pushed* to them."""
    parts = {name: part for name, part in pushed.items() if type(part) is dict}
    contents = with_pushed_names(value) if parts else None
    for name, part in parts.items():
        child, child_path = value_at(contents, (name,)), (*path, name)
        if is_owner(child) and (paths := _find_replaced_paths(child, part)):
            yield _NestedChange(child, child_path, paths)
        yield from _iter_nested_changes(child, part, child_path)


def _find_replaced_paths(owner: Any, pushed: dict[str, Any]) -> list[AttributePath]:
    """Return the paths at which a nested object lacks a pushed value that its own code may have replaced."""
    class_: type = type(owner)
    if not routines_of(class_, is_nested=True):
        return []
    suspects = leaves({name: part for name, part in pushed.items() if _may_replace(owner, name)})
    return [path for path, leaf in suspects.items() if not _is_as_pushed(value_at(owner, path), leaf)]


def _may_replace(owner: Any, name: str) -> bool:
    """Return whether an object's class assigns a field without reading it, or can flip it. No conversion does that."""
    class_: type = type(owner)
    for routine in routines_for(class_, name, is_nested=not isinstance(owner, Settings)):
        if routine.field is None and type(value_at(owner, (name,))) is bool:
            return True
        if any(store.name == name and store.reads is not None and name not in store.reads for store in routine.stores):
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
    """Return the paths in whose fields an object's own code puts the same value if it gets a placeholder."""
    paths = [path for path in paths if not _is_consumed(owner, path)]
    names = {path[0] for path in paths}
    ignored = {name for name in names if _ignores_placeholder(owner, name, is_root=is_root)}
    return [path for path in paths if path[0] in ignored]


def _ignores_placeholder(owner: Any, name: str, *, is_root: bool) -> bool:
    try:
        if is_root:
            provenance = owner.__provenance__
            attempt = run_attempt(type(owner), None, provenance.local, provenance.assignments, {name: _PLACEHOLDER})
            result = None if attempt.error else attempt.settings
        else:
            result = run_own_code(owner, {name: _PLACEHOLDER})
    except Exception, SystemExit:  # The application's validators can raise anything.
        return False
    # The code may only have moved the value, as from a deprecated field to its successor.
    is_moved = any(leaf is _PLACEHOLDER for leaf in leaves(result).values())
    return not is_moved and not differs_publicly(value_at(owner, (name,)), value_at(result, (name,)))


def _find_changed_paths(settings: Settings) -> list[AttributePath]:
    """Return the paths of the pushed values that are no longer what the validation of their fields has made them."""
    provenance = settings.__provenance__
    fields = _validate_fields(settings, provenance.assignments)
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


def _validate_fields(settings: Settings, assignments: Sequence[Assignment]) -> Mapping[str, Any]:
    """Return the fields by name, after only their own validation. Those that need a model validator are omitted."""
    model, provenance = type(settings), settings.__provenance__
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
