"""Values that the application has assigned to its own settings object, such as `settings.rate = 7`.

They are a source like any other: validators see them, and `explain` shows them. An assigned value takes precedence
over whatever the fleet had set at that key at the time, and gives way when a push changes that.
"""

from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from pydantic import BaseModel

from tars_settings.protocol.merge import Assignment, build_origins, origins_at
from tars_settings.protocol.names import join_names
from tars_settings.settings.provenance import Assigned, Provenance
from tars_settings.settings.state.object_tree import (
    MISSING,
    Path,
    are_equal,
    children,
    detached,
    differences,
    leaves,
    value_at,
)


def record_assigned(
    known: Mapping[Path, Assigned], built: BaseModel, settings: BaseModel, assignments: Iterable[Assignment]
) -> dict[Path, Assigned]:
    """Return *known* plus the fields in which *settings* differs from what was *built* from the fleet's assignments."""
    result = dict(known)
    if paths := list(changed_fields(built, settings)):
        origins = build_origins(assignments)
        in_effect = active(known, origins)
        for changed in paths:
            # A change inside a value that the application has assigned as a whole updates that value.
            path = next((changed[:depth] for depth in range(len(changed)) if changed[:depth] in in_effect), changed)
            result = {other: value for other, value in result.items() if other[: len(path)] != path}
            result[path] = Assigned(detached(value_at(settings, path)), _pushes_at(origins, path))
    return result


def active(assigned: Mapping[Path, Assigned], origins: Mapping[str, Any]) -> dict[Path, list[Assignment]]:
    """Return where assigned values apply, each with the later pushes that change only a part of it.

    *origins* is a result of `build_origins`.
    """
    result = {}
    for path, it in assigned.items():
        key = join_names(path)
        current = origins_at(origins, key)
        later = [a for leaf, a in current.items() if it.overrides.get(leaf) != a.push]
        if it.overrides.keys() <= current.keys() and all(a.key.startswith(f"{key}.") for a in later):
            result[path] = later
    return result


def assigned_paths(settings: BaseModel) -> list[Path]:
    """Return where a joined object holds values that the application has assigned, recorded or not."""
    provenance: Provenance | None = getattr(settings, "__provenance__", None)
    if provenance is None:
        return []
    return [*provenance.pinned, *(() if provenance.built is None else changed_fields(provenance.built, settings))]


def overwritten_keys(settings: BaseModel) -> list[str]:
    """Return the pushed keys whose values the application has overwritten in a joined object."""
    provenance: Provenance | None = getattr(settings, "__provenance__", None)
    if provenance is None:
        return []
    recent = [] if provenance.built is None else list(changed_fields(provenance.built, settings))
    origins = build_origins(provenance.assignments) if recent or provenance.pinned else {}
    keys = {key for path in recent for key in origins_at(origins, join_names(path))}
    return sorted(keys.union(overridden_leaves(provenance.local.assigned, provenance.pinned, origins)))


def overridden_leaves(
    assigned: Mapping[Path, Assigned], paths: Iterable[Path], origins: Mapping[str, Any]
) -> list[str]:
    """Return the pushed keys that the assigned values at some paths override."""
    return [
        leaf
        for path in paths
        for leaf, assignment in origins_at(origins, join_names(path)).items()
        if assigned[path].overrides.get(leaf) == assignment.push
    ]


def changed_fields(old: Any, new: Any, path: Path = ()) -> Iterator[Path]:
    """Yield the public fields in which two models differ, looking into nested models but not into dicts or lists."""
    before = children(old)
    for name, value in children(new).items():
        previous = before.get(name, MISSING)
        if name.startswith("_") or not (name in type(new).__pydantic_fields__ or name in (new.model_extra or ())):
            continue
        if isinstance(value, BaseModel) and type(value) is type(previous) and children(value):
            yield from changed_fields(previous, value, (*path, name))
        elif not are_equal(previous, value) and differences(leaves({name: previous}), leaves({name: value})):
            yield (*path, name)


def _pushes_at(origins: Mapping[str, Any], path: Path) -> dict[str, object]:
    return {leaf: assignment.push for leaf, assignment in origins_at(origins, join_names(path)).items()}
