"""Overrides of settings during a test, and the objects that they change. Only `tars_settings.testing` adds some."""

from collections.abc import Mapping
from typing import Any
from weakref import WeakSet, WeakValueDictionary

from pydantic import BaseModel

overrides: list[tuple[type[BaseModel], Mapping[str, Any]]] = []
"""Values that are stronger than those of all sources, as nested objects by field name. They apply to a class and its
subclasses. The last one is the strongest."""

objects: WeakValueDictionary[int, Any] = WeakValueDictionary()
"""All objects that were made by calling a Settings class or `fetch`, by `id()`."""

lives: WeakSet[Any] = WeakSet()
"""All `Live` objects that were started, also those that were closed since."""

bindings: WeakSet[Any] = WeakSet()
"""The `Binding` of each of them."""
