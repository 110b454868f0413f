"""An object that the modules of a program have imported, and that follows the fleet: `join(settings)`.

A push assigns the changed fields, as the program itself could. Everything else stays as it is: the other fields, also
those that the program has assigned, and private attributes.
"""

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace
from functools import cached_property
from typing import Any, TypeVar

from pydantic import BaseModel

from tars_settings.settings.fields import fields_of
from tars_settings.settings.model import Settings
from tars_settings.settings.object_tree import are_equal, detached
from tars_settings.settings.snapshot import build_snapshot

S = TypeVar("S", bound=Settings)


def check_object(settings: object) -> None:
    """Raise TypeError if the fields of an object cannot be assigned."""
    name = type(settings).__name__
    if not isinstance(settings, Settings):
        raise TypeError(f"join() needs a tars_settings.Settings class or an object of one, not {name}")
    if not _can_change(settings):
        raise TypeError(f"{name} is frozen, so no push can change this object: join({name}), and read live.current")


def remake(settings: S) -> S:
    """Return an object as this one was made, without what the program has assigned since.

    If nobody knows how it was made, or if its values are not valid any more, return a copy of the object.
    """
    provenance, copy = getattr(settings, "__provenance__", None), detached(settings)
    if provenance is None:  # It is a copy.
        return copy
    object.__setattr__(copy, "__provenance__", provenance)
    with suppress(Exception):  # Validators can raise anything, for example because a file has gone.
        return build_snapshot(type(settings), provenance.local, provenance.assignments, former=copy).settings
    return copy


def follow(settings: S, before: S, new: S) -> None:
    """Assign what differs between two snapshots."""
    _assign(settings, before, new)
    object.__setattr__(settings, "__provenance__", replace(new.__provenance__, is_live=False))


def _assign(model: Any, before: Any, new: Any) -> None:
    """Assign what differs between two models of the same class."""
    fields = fields_of(type(model))
    # Cached properties can depend on the fields.
    own = {name: v for name, v in vars(model).items() if not isinstance(getattr(type(model), name, 0), cached_property)}
    old, values = ({name: vars(other)[name] for name in fields if name in vars(other)} for other in (before, new))
    changed = _merge(own, old, values)
    # In one step, because other threads read the object.
    object.__setattr__(model, "__dict__", own)
    if model.model_extra is not None:
        changed |= _merge(model.model_extra, before.model_extra or {}, new.model_extra or {})
    model.model_fields_set.difference_update(changed - new.model_fields_set)
    model.model_fields_set.update(changed & new.model_fields_set)


def _merge(own: dict[str, Any], before: Mapping[str, Any], new: Mapping[str, Any]) -> set[str]:
    """Change what differs between two groups of values. Return its names.

    Nested models change too, because a module may have kept one of them.
    """
    same = {name for name in before.keys() & new.keys() if are_equal(new[name], before[name])}
    changed = (before.keys() | new.keys()) - same
    for name in changed:
        former, value = before.get(name), new.get(name)
        if name not in new:
            own.pop(name, None)
        elif _can_change(value) and type(own.get(name)) is type(former) is type(value):
            _assign(own[name], former, value)
        else:
            own[name] = _copy(value)
    return changed


def _copy(value: Any) -> Any:
    """Return a nested model that can change without the one in the snapshot, or any other value as it is."""
    if not _can_change(value):
        return value
    result = value.model_copy()
    vars(result).update({name: _copy(inner) for name, inner in vars(value).items()})
    return result


def _can_change(value: object) -> bool:
    """Return whether a value is a model that is not frozen."""
    if not isinstance(value, BaseModel):
        return False
    infos = type(value).model_fields.values()
    return not (value.model_config.get("frozen") or any(info.frozen for info in infos))
