"""The assignments to one field, indexed so that a question about one dict entry does not read all the others."""

from collections.abc import Iterable, Sequence
from functools import cached_property
from typing import Any

from tars_settings.protocol.merge import Assignment, look_up, merge
from tars_settings.protocol.names import keys_above, top_level_field


class FieldIndex:
    """The *assignments* to one top-level field, in ascending precedence. Immutable."""

    def __init__(self, assignments: Sequence[Assignment]) -> None:
        self.assignments = assignments
        self._parts: dict[tuple[str, ...], FieldIndex] = {}

    def in_scopes(self, *scopes: str) -> FieldIndex:
        """Return the part that was pushed to these scopes."""
        if scopes not in self._parts:
            self._parts[scopes] = FieldIndex([it for it in self.assignments if it.scope in scopes])
        return self._parts[scopes]

    def value_at(self, key: str) -> Any:
        """Return the merged value at a key, or UNSET if there is none. It is shared, so do not modify it."""
        return look_up(self._values, key)

    def around(self, key: str) -> list[Assignment]:
        """Return the assignments at, above or below a key, under any of the field's `names`, in their order."""
        positions = set(self._positions_below.get(_without_field(key), ()))
        for upper in keys_above(key):
            positions.update(self._positions_at.get(_without_field(upper), ()))
        return [self.assignments[position] for position in sorted(positions)]

    @cached_property
    def names(self) -> set[str]:
        """The names under which the field was pushed. If classes share a field, each also has its own name for it."""
        return {top_level_field(it.key) for it in self.assignments}

    @cached_property
    def _values(self) -> dict[str, Any]:
        return merge(self.assignments)

    @cached_property
    def _positions_at(self) -> dict[str, list[int]]:
        positions: dict[str, list[int]] = {}
        for position, assignment in enumerate(self.assignments):
            positions.setdefault(_without_field(assignment.key), []).append(position)
        return positions

    @cached_property
    def _positions_below(self) -> dict[str, list[int]]:
        positions: dict[str, list[int]] = {}
        for position, assignment in enumerate(self.assignments):
            for upper in keys_above(assignment.key)[1:]:
                positions.setdefault(_without_field(upper), []).append(position)
        return positions


def index_by_field(assignments: Iterable[Assignment]) -> dict[str, FieldIndex]:
    """Return an index for each top-level field that the assignments name."""
    fields: dict[str, list[Assignment]] = {}
    for assignment in assignments:
        fields.setdefault(top_level_field(assignment.key), []).append(assignment)
    return {field: FieldIndex(found) for field, found in fields.items()}


def _without_field(key: str) -> str:
    return key.removeprefix(top_level_field(key))
