"""The active test overrides, and the objects that they apply to. Only `tars_settings.testing` adds overrides."""

from collections.abc import Mapping
from typing import Any
from weakref import WeakValueDictionary

from pydantic import BaseModel

overrides: list[tuple[type[BaseModel], Mapping[str, Any]]] = []
"""Values that take precedence over all sources, as nested dicts by field name. Each entry applies to a class and its
subclasses, and later entries win."""

objects: WeakValueDictionary[int, Any] = WeakValueDictionary()
"""All instances created by calling a settings class or `fetch`, by `id()`. Workers look for outdated ones here too."""
