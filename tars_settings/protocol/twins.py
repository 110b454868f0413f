"""Telling apart the pushes that hosts with one writer key made with the same epoch (PROTOCOL rule J7)."""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from itertools import chain
from operator import attrgetter

import msgspec

from tars_settings.protocol.journal import Delta, Journal, without_repeats

_Place = tuple[str, int]
"""A writer's id and an epoch."""


class Twins:
    """Numbers the pushes of a scope that share a writer and an epoch, from 0, in the order in which they apply.

    *past* are journals that the *current* ones have replaced. A push that only they contain comes first.
    """

    def __init__(self, current: Iterable[Journal], past: Iterable[Journal] = ()) -> None:
        states = [[journal] for journal in sorted(past, key=attrgetter("last_epoch", "id"))]
        states.append(sorted(current, key=attrgetter("id")))
        self._pushes: dict[_Place, list[Delta]] = {}
        if len(states) == 1 and not _may_have_twins(states[0]):
            return
        places = _find_places_with_twins(list(chain.from_iterable(states)))
        if not places:
            return
        copies = defaultdict[_Place, list[tuple[int, Delta]]](list)
        for age, journals in enumerate(states):
            for journal in journals:
                for delta in journal.deltas:
                    copies[journal.writer_id, delta.epoch].append((age, delta))
        self._pushes = {place: _order(copies[place]) for place in places}

    def number(self, writer_id: str, delta: Delta) -> int:
        """Return the number of the push that a delta belongs to, or 0 if no other push has its writer and epoch."""
        pushes = self._pushes.get((writer_id, delta.epoch))
        return _find(pushes, delta) if pushes else 0


def _may_have_twins(journals: Sequence[Journal]) -> bool:
    """Return whether a writer has several journals, or a journal has several deltas with one epoch."""
    writers = {journal.writer_id for journal in journals}
    return len(writers) < len(journals) or any(journal.repeats_epochs for journal in journals)


def _find_places_with_twins(journals: Sequence[Journal]) -> list[_Place]:
    deltas = defaultdict[_Place, list[Delta]](list)
    for journal in without_repeats(journals):
        for delta in journal.deltas:
            deltas[journal.writer_id, delta.epoch].append(delta)
    return [place for place, found in deltas.items() if len(found) > 1 and len(_fullest_copies(found)) > 1]


def is_part_of(part: Delta, push: Delta) -> bool:
    """Return whether a delta is a copy of *push*, or what compaction has left of it (W2)."""
    if part is push:
        return True
    return (
        (part.epoch, part.at, part.for_s, part.by) == (push.epoch, push.at, push.for_s, push.by)
        and part.reason in ("", push.reason)
        # In stored journals, the copy of a delta may lack its nonce.
        and part.nonce in ("", push.nonce)
        and set(part.removed).issubset(push.removed)
        and part.values.keys() <= push.values.keys()
        # Compare the values as JSON. In Python, 1 == True, so two different pushes could look equal.
        and msgspec.json.encode(part.values) == msgspec.json.encode({key: push.values[key] for key in part.values})
    )


def _find(pushes: Sequence[Delta], delta: Delta) -> int:
    return next((number for number, push in enumerate(pushes) if is_part_of(delta, push)), 0)


def _fullest_copies(deltas: Iterable[Delta]) -> list[Delta]:
    """Return one delta for each push: the one that compaction has removed the least from."""
    pushes: list[Delta] = []
    for delta in deltas:
        if not any(is_part_of(delta, push) for push in pushes):
            pushes = [*(push for push in pushes if not is_part_of(push, delta)), delta]
    return pushes


def _order(copies: Sequence[tuple[int, Delta]]) -> list[Delta]:
    """Return the least compacted copy of each push, in the order in which the pushes apply.

    Each item of *copies* is a position and a delta. The position says which version of the scope's journals contains
    the delta, counting from the oldest.
    """
    pushes = _fullest_copies(delta for _, delta in copies)
    states = defaultdict[int, list[int]](list)
    for age, delta in copies:
        states[age].append(_find(pushes, delta))
    order: list[int] = []
    compared: set[int] = set()
    for present in states.values():
        if len(set(present)) > 1:
            compared.update(present)
        elif present[0] in compared:
            # Compaction has left only one push in this version of the journals. Keep the position that an older version
            # gave it among the other pushes, instead of moving it to the end below.
            continue
        for number in present:
            order = [*(other for other in order if other != number), number]
    return [pushes[number] for number in order]
