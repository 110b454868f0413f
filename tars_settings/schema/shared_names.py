"""Which push counts when several classes of an application have a field of the same name.

A push to the shared name, such as `port`, sets the field in every class. A push to a class's own name for it, such as
`REDIS_PORT`, sets one. Within a scope the later push wins, and within a push the own name does.
"""

from collections.abc import Iterable, Sequence

from tars_settings.protocol.merge import Assignment, effective, without_removed
from tars_settings.protocol.names import is_at_or_above, overlap
from tars_settings.schema.model import Schema


class SharedNames:
    """The fields that some classes share. See `Schema.common`."""

    def __init__(self, schemas: Iterable[Schema]) -> None:
        self._shared: dict[str, str] = {}
        """The shared name, by own name."""
        for schema in schemas:
            for name, part in schema.properties.items():
                if part.common and part.common != name:
                    self._shared[name] = part.common

    def shared_key(self, key: str) -> str:
        """Return a key under its shared name: `port` for `REDIS_PORT`. Empty unless it starts with an own name."""
        name, dot, rest = key.partition(".")
        return self._shared[name] + dot + rest if name in self._shared else ""

    def own_keys(self, key: str) -> list[str]:
        """Return keys such as `REDIS_PORT` for `port`, one for each class. Empty unless the key has a shared name."""
        name, dot, rest = key.partition(".")
        return [own + dot + rest for own, shared in self._shared.items() if shared == name]

    def with_competing_keys(self, keys: Iterable[str]) -> list[str]:
        """Return *keys*, and the other keys whose pushes change the same field in some class."""
        found = []
        for key in keys:
            found += [key, *self.own_keys(key)]
            if shared_key := self.shared_key(key):
                found.append(shared_key)
        return found

    def find_later(self, key: str, values: Sequence[Assignment]) -> list[Assignment]:
        """Return the *values* that were pushed under a competing name after the value at *key*, and so win over it.

        *values* are the result of `list_permanent_values`.
        """
        competing = self.with_competing_keys([key])[1:]
        if not competing:
            return []
        later: list[Assignment] = []
        has_value = False
        for value in sorted(values, key=lambda it: (it.epoch, it.writer_id, bool(self.shared_key(it.key)))):
            if is_at_or_above(value.key, key):
                has_value, later = True, []
            elif overlap(value.key, key):
                has_value = True
            elif has_value and any(overlap(value.key, other) for other in competing):
                later.append(value)
        return later

    def is_replaced(self, key: str, values: Sequence[Assignment]) -> bool:
        """Return whether a class's own *key*, such as `REDIS_PORT`, has lost its whole value to a shared name.

        That is so if *values* have a push to `port` that is later than every push to `REDIS_PORT`.
        """
        shared_key = self.shared_key(key)
        if not shared_key:
            return False
        last_epoch = max((value.epoch for value in values if overlap(value.key, key)), default=0)
        return any(it.epoch > last_epoch and is_at_or_above(it.key, shared_key) for it in values)


def list_permanent_values(assignments: Iterable[Assignment]) -> list[Assignment]:
    """Return the values that one scope's assignments leave once the temporary ones have expired."""
    return without_removed(effective(assignment for assignment in assignments if not assignment.for_s))
