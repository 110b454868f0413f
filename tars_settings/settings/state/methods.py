"""What a method or property of a class reads and stores, together with the methods that it calls."""

import dataclasses
from collections.abc import Iterable, Iterator, Sequence
from functools import cached_property, lru_cache
from types import FunctionType
from typing import Any

from pydantic import BaseModel

from tars_settings.settings.fields import fields_of
from tars_settings.settings.state.bytecode import SelfUsage, read_self_usage
from tars_settings.settings.state.known_samples import can_read_bytecode
from tars_settings.settings.state.object_tree import AttributePath

EVERYTHING = "*"
"""Stands for all attributes in a set of names."""
NO_USAGE = SelfUsage()
"""Stands for library code that neither reads nor stores an attribute."""

_LIBRARY_MODULES = ("pydantic.", "pydantic_settings.", "tars_settings.settings.", "tars_settings.tracebacks")
_OPAQUE = SelfUsage(is_opaque=True)
_READS_ALL_FIELDS = SelfUsage(reads={(EVERYTHING,)})
_LIBRARY_USAGE = {
    "__class__": NO_USAGE,
    "__getattr__": NO_USAGE,
    "__init__": NO_USAGE,
    "model_post_init": NO_USAGE,
    "model_fields": NO_USAGE,
    "model_fields_set": NO_USAGE,
    "model_dump": _READS_ALL_FIELDS,
    "model_dump_json": _READS_ALL_FIELDS,
    "model_extra": _READS_ALL_FIELDS,
}
"""What the members that every model inherits do with `self`. All others are opaque."""


@lru_cache(maxsize=4096)
def usages_of(owner: type, name: str) -> Sequence[SelfUsage]:
    """Return the code behind an attribute in all base classes, because `super()` can reach it. Data has none."""
    if name in fields_of(owner):
        return ()
    members = [(base, vars(base)[name]) for base in owner.__mro__ if name in vars(base)]
    if private := getattr(owner, "__private_attributes__", {}).get(name):
        members.append((owner, private.default))
    usages: list[SelfUsage] = []
    for base, member in members:
        if base not in BaseModel.__mro__:
            usages += usages_of_member(owner, member, name)
        elif _is_descriptor(member):
            usages.append(_LIBRARY_USAGE.get(name, _OPAQUE))
    return list({id(usage): usage for usage in usages}.values())


def usages_of_member(owner: type, member: Any, name: str) -> Iterator[SelfUsage]:
    """Yield what a function or descriptor of a class does with the object that it is bound to."""
    if type(member) is cached_property:
        yield from _usages_of_function(owner, member.func, name)
    elif type(member) is property:
        for function in filter(None, (member.fget, member.fset)):
            yield from _usages_of_function(owner, function, name)
    elif _is_descriptor(member):
        yield from _usages_of_function(owner, member, name)


def _usages_of_function(owner: type, function: Any, name: str) -> Iterator[SelfUsage]:
    # Compiled code, a `partialmethod` or another descriptor has no bytecode to read, so assume it can do anything.
    if type(function) is not FunctionType:
        yield _OPAQUE
        return
    if function.__globals__.get("__name__", "").startswith(_LIBRARY_MODULES):
        yield _LIBRARY_USAGE.get(name, _OPAQUE)
    elif not can_read_bytecode():
        yield _OPAQUE
    else:
        usage = read_self_usage(function.__code__)
        yield usage
        if not all(_is_declared(owner, quoted) for quoted in usage.quoted_names):
            # In `getattr(self, f"db_{name}")`, the quoted name `db_` is only a prefix, and matches no declared
            # attribute. The full name is unknown, so assume that the code can use any attribute.
            yield _OPAQUE
    # Also analyse the function behind a decorator. pydantic, for one, wraps the application's `model_post_init`.
    if hasattr(function, "__wrapped__"):
        yield from _usages_of_function(owner, function.__wrapped__, name)


def _is_descriptor(member: Any) -> bool:
    """Return whether a class attribute receives the object through which it is accessed."""
    return hasattr(type(member), "__get__") and not isinstance(member, classmethod | staticmethod)


def usages_called(owner: type, names: Iterable[str]) -> list[SelfUsage]:
    """Return all code that can run when the attributes with these names are used."""
    queue = list(set(names))
    called = []
    # The loop appends the names that each method uses to `queue`, and so follows indirect calls too.
    for name in queue:
        usages = list(usages_of(owner, name))
        if not _is_declared(owner, name):
            usages += usages_of(owner, "__getattr__")
        for usage in usages:
            queue += names_used(usage).difference(queue)
            called.append(_as_called(usage))
    return called


def _as_called(usage: SelfUsage) -> SelfUsage:
    """Return a usage as its caller sees it. The caller can do anything with a `self` that is returned."""
    return dataclasses.replace(usage, is_opaque=True) if usage.returns_self else usage


def _is_declared(owner: type, name: str) -> bool:
    is_private = name in getattr(owner, "__private_attributes__", {})
    return is_private or name in fields_of(owner) or any(name in vars(base) for base in owner.__mro__)


def names_used(usage: SelfUsage) -> set[str]:
    """Return the attributes that some code reads or stores. Either can call a property."""
    return {read[0] for read in usage.reads} | {store.name for store in usage.stores}


def names_read(usages: Iterable[SelfUsage]) -> frozenset[str]:
    """Return the attributes that some code reads. Opaque code reads `EVERYTHING`."""
    names = set()
    for usage in usages:
        names |= {read[0] for read in usage.reads}
        if usage.is_opaque:
            names.add(EVERYTHING)
    # A push to any field can change `model_fields_set`, so code that reads it depends on every field.
    if "model_fields_set" in names:
        names.add(EVERYTHING)
    return frozenset(names)


def names_behind(owner: type, names: Iterable[str]) -> frozenset[str]:
    """Return *names* and the attributes that the methods and properties among them read."""
    direct = SelfUsage(reads={(name,) for name in names})
    return names_read([direct, *usages_called(owner, names_used(direct))])


def attribute_paths(owner_path: AttributePath, names: Iterable[str]) -> set[AttributePath]:
    """Return the paths of some attributes of the object at *owner_path*."""
    return {owner_path if name == EVERYTHING else (*owner_path, name) for name in names}
