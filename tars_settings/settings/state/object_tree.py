"""A settings object as a tree of values.

Models, dataclasses and dicts with string keys are *nodes*. Everything else is a *leaf*. A model's children are its
fields, extras and private attributes, but not its cached properties.
"""

import copy
import dataclasses
from collections.abc import Iterator, Mapping, Set
from functools import cached_property
from typing import Any, TypeVar

from pydantic import BaseModel, RootModel
from pydantic_core import PydanticUndefined

Path = tuple[str, ...]
T = TypeVar("T")

MISSING: Any = PydanticUndefined


def are_equal(value: Any, other: Any) -> bool:
    """Return whether two values are equal, as far as their types can tell."""
    try:
        return value is other or bool(value == other)
    except Exception:  # User types can raise anything, and numpy's arrays do.
        return False


def are_same(value: Any, other: Any) -> bool:
    """Return whether two values are equal and have the same repr, unlike `1` and `True`, or decimals 0.1 and 0.10."""
    try:
        return value is other or (are_equal(value, other) and (isinstance(value, Set) or repr(value) == repr(other)))
    except Exception:  # User types can raise anything.
        return False


def cached_names(model: BaseModel) -> list[str]:
    """Return the cached properties of a model that hold a value."""
    return [name for name in tuple(vars(model)) if isinstance(getattr(type(model), name, None), cached_property)]


def children(value: Any) -> Mapping[str, Any]:
    """Return the children of a node by name. A leaf has none."""
    if type(value) is dict:
        return dict(value) if all(type(name) is str for name in tuple(value)) else {}
    if isinstance(value, BaseModel) and not isinstance(value, RootModel):
        result = {**vars(value), **(value.model_extra or {}), **(value.__pydantic_private__ or {})}
        return {name: inner for name, inner in result.items() if not _is_cached(type(value), name)}
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        return {field.name: getattr(value, field.name, MISSING) for field in dataclasses.fields(value)}
    return {}


def _is_cached(model: type[BaseModel], name: str) -> bool:
    return name not in model.__pydantic_fields__ and isinstance(getattr(model, name, None), cached_property)


def walk(value: Any, path: Path = (), above: tuple[int, ...] = ()) -> Iterator[tuple[Path, Any, bool]]:
    """Yield the path of every node and leaf, its value, and whether it is a leaf.

    A private attribute is a leaf whatever it holds, and so is a reference back to a node above it.
    """
    inner = {} if id(value) in above or (path and path[-1].startswith("_") and path[-1] != "_") else children(value)
    yield path, value, not inner
    for name, child in inner.items():
        yield from walk(child, (*path, name), (*above, id(value)))


def leaves(value: Any) -> dict[Path, Any]:
    """Return all leaves by path."""
    return {path: leaf for path, leaf, is_leaf in walk(value) if is_leaf and path}


def models(value: Any) -> dict[Path, BaseModel]:
    """Return all models in a tree by path, the root included."""
    return {path: node for path, node, is_leaf in walk(value) if isinstance(node, BaseModel) and not is_leaf}


def differences(old: Mapping[Path, Any], new: Mapping[Path, Any]) -> set[Path]:
    """Return the paths at which two results of `leaves` differ."""
    return {path for path in old.keys() | new.keys() if not are_same(old.get(path, MISSING), new.get(path, MISSING))}


def value_at(value: Any, path: Path) -> Any:
    """Return the value at a path, or MISSING."""
    for name in path:
        value = children(value).get(name, MISSING)
    return value


def set_child(node: Any, name: str, value: Any) -> None:
    """Replace a child of a node without validation, even if the node is frozen."""
    if isinstance(node, dict):
        node[name] = value
    elif isinstance(node, BaseModel) and node.__pydantic_private__ is not None and name in node.__private_attributes__:
        node.__pydantic_private__[name] = value
    elif isinstance(node, BaseModel) and node.model_extra is not None and name in node.model_extra:
        node.model_extra[name] = value
    else:
        object.__setattr__(node, name, value)


def detached(value: T, copies: dict[int, Any] | None = None) -> T:
    """Return a copy that shares no model, dataclass, dict, list or set with a value.

    Other objects are shared, because a lock or a connection cannot be copied.
    """
    copies = {} if copies is None else copies
    if id(value) in copies:
        return copies[id(value)]  # type: ignore[no-any-return]
    result: Any = value
    if isinstance(value, BaseModel | dict | list | set | bytearray) or children(value):
        result = copies[id(value)] = copy.copy(value)
    if isinstance(value, list):
        result[:] = [detached(item, copies) for item in value]
    elif type(result) is tuple:
        result = tuple(detached(item, copies) for item in result)
    elif isinstance(value, dict):
        result.update({name: detached(item, copies) for name, item in tuple(value.items())})
    else:
        inner = {**vars(value), **children(value)} if isinstance(value, BaseModel) else children(value)
        for name, child in inner.items():
            set_child(result, name, detached(child, copies))
    return result  # type: ignore[no-any-return]
