"""A settings object as a tree of values.

Models, dataclasses and dicts with string keys are *nodes*. Everything else is a *leaf*. A model's children are its
fields, extras and private attributes, but not its cached properties.
"""

import copy
import dataclasses
from collections.abc import Mapping, Set
from functools import cached_property
from typing import Any, TypeVar

from pydantic import BaseModel, RootModel
from pydantic_core import PydanticUndefined

Path = tuple[str, ...]
T = TypeVar("T")

MISSING: Any = PydanticUndefined
_SCALARS = frozenset({str, int, float, bool, bytes, type(None)})
"""Most values have one of these types, so checking for them first keeps large classes fast."""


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
    others = vars(model).keys() - model.__pydantic_fields__.keys()
    return [name for name in others if isinstance(getattr(type(model), name, None), cached_property)]


def children(value: Any) -> Mapping[str, Any]:
    """Return the children of a node by name. A leaf has none."""
    if type(value) is dict:
        return dict(value) if all(type(name) is str for name in tuple(value)) else {}
    if isinstance(value, BaseModel) and not isinstance(value, RootModel):
        result = {**vars(value), **(value.model_extra or {}), **(value.__pydantic_private__ or {})}
        for name in cached_names(value):
            result.pop(name, None)
        return result
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        return {field.name: getattr(value, field.name, MISSING) for field in dataclasses.fields(value)}
    return {}


class Tree:
    """The leaves and the models of an object, by path.

    A private attribute is a leaf whatever it holds, and so is a reference back to a node above it.
    """

    def __init__(self, root: Any) -> None:
        self.leaves: dict[Path, Any] = {}
        self.models: dict[Path, BaseModel] = {}
        self._add(root, children(root), (), ())

    def _add(self, node: Any, values: Mapping[str, Any], path: Path, above: tuple[int, ...]) -> None:
        above, is_model = (*above, id(node)), isinstance(node, BaseModel)
        if is_model:
            self.models[path] = node
        for name, value in values.items():
            is_leaf = type(value) in _SCALARS or id(value) in above or (is_model and name.startswith("_"))
            if not is_leaf and (inner := children(value)):
                self._add(value, inner, (*path, name), above)
            else:
                self.leaves[(*path, name)] = value


def leaves(value: Any) -> dict[Path, Any]:
    """Return all leaves by path."""
    return Tree(value).leaves


def differences(old: Mapping[Path, Any], new: Mapping[Path, Any]) -> set[Path]:
    """Return the paths at which two results of `leaves` differ."""
    rebuilt = (path for path, value in new.items() if old.get(path, MISSING) is not value)
    return {path for path in rebuilt if not are_same(old.get(path, MISSING), new[path])} | (old.keys() - new.keys())


def value_at(value: Any, path: Path) -> Any:
    """Return the value at a path, or MISSING."""
    for name in path:
        is_field = isinstance(value, BaseModel) and name in value.__pydantic_fields__
        value = (value if type(value) is dict else vars(value) if is_field else children(value)).get(name, MISSING)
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
    if type(value) in _SCALARS:
        return value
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
            if type(child) not in _SCALARS:
                set_child(result, name, detached(child, copies))
    return result  # type: ignore[no-any-return]
