"""The places that a new delta states, so that it moves no entry of a dict (PROTOCOL rule W12)."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import cached_property

from msgspec.structs import replace

from tars_settings.protocol.entry_order import Place, Slot, encode_places, find_slots
from tars_settings.protocol.journal import Delta
from tars_settings.protocol.merge import Assignment, effective, without_hidden
from tars_settings.protocol.names import keys_above, names_in
from tars_settings.protocol.temporary import CANCEL_TTL_S


class EntryPlaces:
    """Chooses the places for a push to one scope.

    Args:
        current: The scope's assignments, oldest first.
        restored: For a rollback, the assignments of the state that it restores.
        names: Maps the pushed keys to those that the assignments use, where they differ.
        is_field: Says whether a key is a field of a model. That needs no place, because its class decides the order.
    """

    def __init__(
        self,
        current: Sequence[Assignment],
        *,
        restored: Iterable[Assignment] = (),
        names: Mapping[str, str] | None = None,
        is_field: Callable[[str], bool] = lambda _: False,
    ) -> None:
        self._current = current
        self._restored = restored
        self._next_epoch = 1 + max((assignment.epoch for assignment in current), default=0)
        self._names = names or {}
        self._is_field = is_field

    def add_to(self, delta: Delta) -> Delta:
        """Return a delta with the `places` that it needs."""
        return replace(delta, places=encode_places(self.choose(delta)))

    def choose(self, delta: Delta) -> dict[str, Place]:
        """Return the place of each entry for which a delta has to state one."""
        if delta.for_s == CANCEL_TTL_S:
            return {}
        kept: dict[str, Place] = {}
        added: dict[str, Place] = {}
        for key in delta.essential_keys:
            is_unset = key not in delta.values
            own_key = self._names.get(key, key)
            for entry, own_entry in zip(keys_above(key)[:-1], keys_above(own_key)[:-1], strict=False):
                if (is_unset and entry == key) or self._is_field(own_entry):
                    continue
                slot = self._find_slot(own_entry)
                if slot and slot.place:
                    kept[entry] = slot.place
                elif not slot and not is_unset:
                    key_in_dict = key[entry.rindex(".") + 1 :]
                    added.setdefault(entry, Place(self._next_epoch, key_in_dict, self._was_in_whole_dict(own_entry)))
        # A new entry goes last without a stated place, unless a whole dict lists it. The push's other new entries then
        # need the same epoch, to be sorted by their keys as usual.
        if any(place.is_added_again for place in added.values()):
            return kept | added
        return kept

    @cached_property
    def _states(self) -> list[dict[str, Slot]]:
        """An entry has its place from the first of these states that contains it. Only a nested key needs them."""
        # Permanent values come before temporary ones, or an entry would lose its place by being changed while a
        # temporary push hides it.
        current = self._current
        return [_find_permanent_slots(self._restored), _find_permanent_slots(current), _find_visible_slots(current)]

    @cached_property
    def _without_unsets(self) -> dict[str, Slot]:
        return find_slots(it for it in effective(self._current) if not it.is_unset)

    def _find_slot(self, key: str) -> Slot | None:
        for slots in self._states:
            if slot := _look_up(slots, key):
                return slot
        return None

    def _was_in_whole_dict(self, key: str) -> bool:
        slot = _look_up(self._without_unsets, key)
        return slot is not None and slot.place is None


def _find_permanent_slots(assignments: Iterable[Assignment]) -> dict[str, Slot]:
    return _find_visible_slots(assignment for assignment in assignments if not assignment.for_s)


def _find_visible_slots(assignments: Iterable[Assignment]) -> dict[str, Slot]:
    return find_slots(without_hidden(effective(assignments)))


def _look_up(slots: Mapping[str, Slot], key: str) -> Slot | None:
    slot = None
    for name in names_in(key):
        slot = slots.get(name)
        if slot is None:
            return None
        slots = slot.entries
    return slot
