"""Keeping generated values and cached properties when a push rebuilds the settings.

A value is *generated* if two builds from the same input disagree about it: a random key, a timestamp, a client. It is
carried over from the previous settings unless its own input, or an attribute that it is derived from, has changed.
"""

from collections.abc import Callable, Iterable, Mapping, Set
from datetime import date
from numbers import Number
from pathlib import PurePath
from typing import Any, Generic, TypeVar
from uuid import UUID

from pydantic import BaseModel, Secret, SecretBytes, SecretStr

from tars_settings.settings.state.dependencies import EVERYTHING, attribute_dependencies, property_dependencies
from tars_settings.settings.state.object_tree import (
    MISSING,
    Path,
    Tree,
    are_equal,
    cached_names,
    differences,
    leaves,
    set_child,
    value_at,
)

M = TypeVar("M", bound=BaseModel)

MAX_DISPLACED = 1_000
"""Limits the memory for displaced values. Dict entries can come and go for years."""
_IMMUTABLE = (str, bytes, Number, UUID, date, PurePath, Secret, SecretStr, SecretBytes)


class CarryOver(Generic[M]):
    """Compares newly validated settings with the previous ones.

    Args:
        old: The previous settings.
        new: The new settings, in which everything was generated afresh.
        inputs: Returns the previous and the new input at a path, each None if no source sets it.
        rebuild: Validates the same input again. It returns None if that fails.
        displaced: See the attribute.
    """

    def __init__(
        self,
        old: M,
        new: M,
        inputs: Callable[[Path], tuple[Any, Any]],
        rebuild: Callable[[], M | None],
        displaced: Mapping[Path, Any],
    ) -> None:
        self._old, self._new = Tree(old), Tree(new)
        self._models = self._new.models
        self._fields_set = {path: set(model.model_fields_set) for path, model in self._models.items()}
        before, after = self._old.leaves, self._new.leaves
        different = {path: inputs(path) for path in differences(before, after)}
        # What each path would hold if it turns out to be generated.
        candidates = {path: before[path] for path, pair in different.items() if path in before and are_equal(*pair)}
        candidates |= {p: displaced[p] for p, pair in different.items() if p in displaced and pair[1] is None}
        generated = _generated({path: after[path] for path in candidates if path in after}, rebuild)
        self._candidates = {path: candidates[path] for path in generated}
        self._changed = different.keys() - generated
        unset = {path: before[path] for path in self._changed if path in before and different[path][0] is None}
        remembered = {path: value for path, value in unset.items() if isinstance(value, _IMMUTABLE)} | dict(displaced)
        self.displaced = dict([item for item in remembered.items() if item[0] not in generated][:MAX_DISPLACED])
        """Values that no source had set, and that a push has replaced. If one of them was generated, it returns when
        the push is rolled back."""

    def pins(self) -> dict[Path, Any]:
        """Return the generated fields to validate with, so that what is derived from them follows."""
        return {
            path: value
            for path, value in self._candidates.items()
            if not path[-1].startswith("_") and not self._is_stale(path, is_pinned=self._can_pin(path))
        }

    def finish(self, new: M) -> None:
        """Give the final settings the generated values that cannot be passed in, and the cached properties."""
        for path, value in self._candidates.items():
            if (present := value_at(new, path)) is not MISSING and present is not value and not self._is_stale(path):
                set_child(value_at(new, path[:-1]), path[-1], value)
        final = Tree(new) if self._candidates else self._new
        old_models, new_models = self._old.models, final.models
        for path, model in new_models.items():
            object.__setattr__(model, "__pydantic_fields_set__", self._fields_set.get(path, model.model_fields_set))
        cached = [(path, name) for path, model in old_models.items() for name in cached_names(model)]
        changed = differences(self._old.leaves, final.leaves) if cached else set()
        for path, name in cached:
            old = old_models[path]
            if type(new_models.get(path)) is type(old) and not is_cache_stale(type(old), path, name, changed):
                vars(new_models[path])[name] = vars(old)[name]

    def _is_stale(self, path: Path, *, is_pinned: bool = False, seen: Set[Path] = frozenset()) -> bool:
        """Return whether something has changed that a generated value is derived from.

        The conditions around a pinned value do not count, because they run again with it.
        """
        sources = []
        for depth in range(len(path)):
            if (model := self._models.get(path[:depth])) is not None:
                own = attribute_dependencies(type(model), path[-1])
                sources += _paths(path[:depth], own.direct if is_pinned else own.possible)
        seen = {*seen, path}
        others = [other for other in self._candidates if other not in seen and _is_below(sources, [other])]
        return _is_below(sources, self._changed) or any(
            self._is_stale(other, is_pinned=self._can_pin(other), seen={*seen, *others}) for other in others
        )

    def _can_pin(self, path: Path) -> bool:
        return not path[-1].startswith("_") and isinstance(self._candidates[path], _IMMUTABLE)


def is_cache_stale(model: type[BaseModel], path: Path, name: str, changed: Iterable[Path]) -> bool:
    """Return whether a cached property of the model at a path depends on one of the changed paths."""
    return _is_below(_paths(path, property_dependencies(model, name)), changed)


def _generated(values: Mapping[Path, Any], rebuild: Callable[[], BaseModel | None]) -> set[Path]:
    """Return the paths at which a second build has other values."""
    twin = rebuild() if values else None
    if twin is None:
        return set()
    again = leaves(twin)
    return {path for path, value in values.items() if not are_equal(value, again.get(path, MISSING))}


def _paths(parent: Path, names: Iterable[str]) -> list[Path]:
    return [parent if name == EVERYTHING else (*parent, name) for name in names]


def _is_below(sources: Iterable[Path], paths: Iterable[Path]) -> bool:
    sources = set(sources)
    return bool(sources) and any(path[:depth] in sources for path in paths for depth in range(len(path) + 1))
