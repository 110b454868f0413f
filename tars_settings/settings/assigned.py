"""Values that the application has assigned to its own settings object, such as `settings.rate = 7`.

They are a source like any other: validators see them, and `explain` shows them. An assigned value takes precedence
over whatever the fleet had set at that key at the time, and gives way when a push changes that.
"""

from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from pydantic import BaseModel

from tars_settings.protocol.merge import Assignment, find_origins, origins_at
from tars_settings.protocol.names import join_names
from tars_settings.settings.object_tree import (
    MISSING,
    Path,
    are_equal,
    children,
    detached,
    differences,
    leaves,
    value_at,
)
from tars_settings.settings.provenance import Assigned, Provenance


def record_assigned(
    known: Mapping[Path, Assigned], built: BaseModel, settings: BaseModel, assignments: Iterable[Assignment]
) -> dict[Path, Assigned]:
    """Return *known* plus the fields in which *settings* differs from what was *built* from the fleet's assignments."""
    result = dict(known)
    if paths := list(changed_fields(built, settings)):
        origins = find_origins(assignments)
        in_effect = active(known, origins)
        for changed in paths:
            # A change inside a value that the application has assigned as a whole updates that value.
            path = next((changed[:depth] for depth in range(len(changed)) if changed[:depth] in in_effect), changed)
            result = {other: value for other, value in result.items() if other[: len(path)] != path}
            result[path] = Assigned(detached(value_at(settings, path)), _pushes_at(origins, path))
    return result


def active(assigned: Mapping[Path, Assigned], origins: Mapping[str, Any]) -> dict[Path, Any]:
    """Return the assigned values that no push has replaced. *origins* is a result of `find_origins`."""
    return {path: it.value for path, it in assigned.items() if it.overrides == _pushes_at(origins, path)}


def assigned_paths(settings: BaseModel) -> list[Path]:
    """Return where a joined object holds values that the application has assigned, recorded or not."""
    provenance: Provenance | None = getattr(settings, "__provenance__", None)
    if provenance is None:
        return []
    return [*provenance.pinned, *(() if provenance.built is None else changed_fields(provenance.built, settings))]


def overwritten_keys(settings: BaseModel, assignments: Iterable[Assignment]) -> list[str]:
    """Return the pushed keys whose values the application has overwritten in a joined object."""
    paths = assigned_paths(settings)
    origins = find_origins(assignments) if paths else {}
    return sorted({key for path in paths for key in origins_at(origins, join_names(path))})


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


def _pushes_at(origins: Mapping[str, Any], path: Path) -> frozenset[object]:
    return frozenset(assignment.push for assignment in origins_at(origins, join_names(path)).values())
