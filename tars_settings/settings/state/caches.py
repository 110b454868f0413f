"""State that an object computes on first use: cached properties, and private attributes that a getter fills in."""

from collections.abc import Iterator
from functools import cached_property, lru_cache

from pydantic import BaseModel

from tars_settings.settings.state.bytecode import SelfUsage
from tars_settings.settings.state.methods import (
    attribute_paths,
    names_behind,
    names_read,
    names_used,
    usages_called,
    usages_of,
)
from tars_settings.settings.state.object_tree import Path, PathSet, cached_names, is_cached_property, is_private

_UNDECLARED = ""
"""Stands for any attribute that the class does not declare, such as the one in which a decorator keeps a result."""


def cached_property_names(model: BaseModel) -> set[str]:
    """Return the cached properties of a model, whether or not they hold a value."""
    return _declared_cached_properties(type(model)).union(cached_names(model))


@lru_cache(maxsize=256)
def _declared_cached_properties(model: type[BaseModel]) -> set[str]:
    members = [member for base in model.__mro__ for member in vars(base).items()]
    return {name for name, member in members if isinstance(member, cached_property)} - model.__pydantic_fields__.keys()


def is_cache_stale(model: type[BaseModel], path: Path, name: str, changed: PathSet) -> bool:
    """Return whether a cached property of the model at a path depends on one of the changed paths."""
    return changed.overlaps(*attribute_paths(path, _cache_dependencies(model, name)))


@lru_cache(maxsize=1024)
def _cache_dependencies(model: type[BaseModel], name: str) -> frozenset[str]:
    return names_behind(model, [name]) | lazy_dependencies(model, name)


def is_lazy_state_stale(model: type[BaseModel], path: Path, name: str, changed: PathSet) -> bool:
    """Return whether a getter of the model at a path may have filled an attribute from one of the changed paths."""
    names = lazy_dependencies(model, name)
    if name not in model.__private_attributes__:
        names |= lazy_dependencies(model, _UNDECLARED)
    return changed.overlaps(*attribute_paths(path, names - {name}))


def lazy_dependencies(owner: type, name: str) -> frozenset[str]:
    """Return what the getters read that fill an attribute on first use. Empty if there is no such getter."""
    if name != _UNDECLARED and not (is_private(name) or is_cached_property(owner, name)):
        return frozenset()
    return _lazy_attributes(owner).get(name, frozenset())


@lru_cache(maxsize=256)
def _lazy_attributes(owner: type) -> dict[str, frozenset[str]]:
    """Return the attributes that a getter checks and then fills, each with what those getters read.

    Only such an attribute can be reset, because the getter fills it again. One that a `connect` method sets would stay
    empty.
    """
    found: dict[str, frozenset[str]] = {}
    for usages in _getters(owner):
        checked = set().union(*(usage.checks for usage in usages))
        filled = set().union(*(usage.fills for usage in usages))
        names = checked & filled
        if any(usage.has_dynamic_store and usage.has_branch for usage in usages):
            names.add(_UNDECLARED)
        for name in names:
            found[name] = found.get(name, frozenset()) | names_read(usages)
    return found


def _getters(owner: type) -> Iterator[list[SelfUsage]]:
    """Yield the code behind each method and property that returns a value, including the methods that it calls."""
    names = {name for base in owner.__mro__ if base not in BaseModel.__mro__ for name in vars(base)}
    for name in names:
        own = usages_of(owner, name)
        if any(usage.returns_value for usage in own):
            yield [*own, *usages_called(owner, set().union(*map(names_used, own)))]
