"""What an operator asks to change in one scope."""

from collections.abc import Mapping, Sequence
from typing import Any

from msgspec import Struct


class Changes(Struct, frozen=True):
    """The contents of a push, as arguments for `Fleet.push`."""

    values: Mapping[str, Any] = {}
    unset: Sequence[str] = ()
    reason: str = ""
    for_s: int = 0

    @property
    def keys(self) -> tuple[str, ...]:
        """The keys that the push sets or unsets."""
        return (*self.values, *self.unset)
