"""The order of a dict's entries (PROTOCOL rule S4).

Entries come in the order in which they were added. A push that changes an entry supersedes the push that added it, and
compaction drops that one. So the later push repeats the entry's *place* in its `places` field.

The entries of a dict that was pushed whole need no place. They come first, in the order of that value.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any, NamedTuple, Protocol

import msgspec
from msgspec import Raw

from tars_settings.protocol.entry_encoding import from_journal_key, to_journal_key
from tars_settings.protocol.journal import Count
from tars_settings.protocol.names import is_key, keys_above, names_in
from tars_settings.protocol.reasons import ABSENT
from tars_settings.protocol.signed_lines import parse_json


class Place(NamedTuple):
    """The assignment that added an entry to its dict."""

    epoch: Count
    key: str
    """The assignment's key without that of the dict. It sorts the entries that one push has added."""
    is_added_again: bool
    """Whether the entry was unset from a dict that was pushed whole, and so has lost its position in that value."""


_Places = dict[str, Place]


class _Assignment(Protocol):
    """What decides the order in a `merge.Assignment`."""

    @property
    def key(self) -> str: ...
    @property
    def value(self) -> Any: ...
    @property
    def epoch(self) -> int: ...
    @property
    def is_unset(self) -> bool: ...
    @property
    def places(self) -> tuple[Place | None, ...]: ...


@dataclass
class Slot:
    """Where an entry is in its dict."""

    place: Place | None
    """None if the entry has its position from a dict that was pushed whole."""
    is_stated: bool = False
    """Whether the place comes from a `places` field."""
    entries: dict[str, Slot] = field(default_factory=dict)
    """The slots of the entry's own entries."""


def parse_places(text: Raw) -> dict[str, Place]:
    """Parse a delta's `places` field into the place of each key. A malformed field counts as empty."""
    stored = parse_json(text, _Places) if text else None
    if stored is None:
        return {}
    return {from_journal_key(key): place for key, place in stored.items() if is_key(key)}


def encode_places(places: Mapping[str, Place]) -> Raw:
    """Return the value for a delta's `places` field."""
    if not places:
        return ABSENT
    return Raw(msgspec.json.encode({to_journal_key(key): place for key, place in places.items()}))


def places_above(key: str, places: Mapping[str, Place]) -> tuple[Place | None, ...]:
    """Return the value for `Assignment.places`, given those of its delta."""
    found = tuple(map(places.get, keys_above(key)[:-1]))
    return found if any(found) else ()


def find_slots(assignments: Iterable[_Assignment]) -> dict[str, Slot]:
    """Return a slot for each name in the tree that the assignments of one scope build, if applied in this order."""
    slots: dict[str, Slot] = {}
    for assignment in assignments:
        _apply(slots, assignment)
    return slots


def _apply(slots: dict[str, Slot], assignment: _Assignment) -> None:
    names, quoted_names = names_in(assignment.key), assignment.key.split(".")
    for depth, name in enumerate(names):
        levels_below = len(names) - depth - 1
        if assignment.is_unset and (levels_below == 0 or name not in slots):
            slots.pop(name, None)
            return
        if name not in slots:
            slots[name] = Slot(Place(assignment.epoch, ".".join(quoted_names[depth:]), is_added_again=False))
        slot = slots[name]
        stated = assignment.places[levels_below] if levels_below < len(assignment.places) else None
        # A whole dict decides the order of its entries, also against a writer that had not seen that dict.
        if stated and (slot.place or stated.is_added_again):
            slot.place, slot.is_stated = stated, True
        if levels_below == 0:
            slot.entries = _slots_of_whole(assignment.value)
        slots = slot.entries


def _slots_of_whole(value: Any) -> dict[str, Slot]:
    if not isinstance(value, dict):
        return {}
    return {name: Slot(place=None, entries=_slots_of_whole(inner)) for name, inner in value.items()}


def sort_entries(value: Any, slots: Mapping[str, Slot]) -> Any:
    """Return a value with its dicts in the order of their *slots*, at every depth."""
    if not isinstance(value, dict):
        return value
    stated_epochs = {slot.place.epoch for slot in slots.values() if slot.place and slot.is_stated}

    def position(name: str) -> tuple[int, str]:
        place = slots[name].place
        if place is None:
            return -1, ""
        # Concurrent pushes can share an epoch. Their entries stay in the order of J3, unless a stated place, which
        # names no writer, has to be compared with them.
        return place.epoch, place.key if place.epoch in stated_epochs else ""

    return {name: sort_entries(value[name], slots[name].entries) for name in sorted(value, key=position)}
