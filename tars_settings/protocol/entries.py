"""Dict entries whose names no field can have, such as `quotas.living-room` (PROTOCOL rules K1 and S1).

Journals store them under a separate prefix, so that versions before 0.4.0 keep them without reading them. This module
is the only place where that matters: everything above it sees an ordinary key below the dict.
"""

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from msgspec import UNSET
from msgspec.structs import replace

from tars_settings.protocol.merge import Assignment, effective, look_up
from tars_settings.protocol.names import is_entry, keys_above, to_journal_key


def as_ordinary_keys(assignments: Sequence[Assignment]) -> Sequence[Assignment]:
    """Return the assignments of one scope in a form in which the spelling of a name makes no difference.

    The tombstones that accompany a dict are dropped. Entries that a dict's writer did not know are repeated after it.
    """
    if not any(is_entry(assignment.key) for assignment in assignments):
        return assignments
    by_push: dict[object, dict[str, Any]] = defaultdict(dict)
    for assignment in assignments:
        by_push[assignment.push][assignment.key] = assignment.value
    unknown = _unknown_entries(assignments)
    return [
        kept
        for assignment in assignments
        if not (assignment.is_unset and _is_lacking(by_push[assignment.push], assignment.key))
        for kept in (assignment, *unknown.get(id(assignment), ()))
    ]


def tombstones(values: Mapping[str, Any], removed: Iterable[str], stored: Sequence[Assignment]) -> list[str]:
    """Return the entries that a push must unset, because it replaces their dict with one that lacks them.

    *stored* are all assignments of the scope as the journals have them, expired ones included.
    """
    changes = dict.fromkeys(removed) | dict(values)
    entries = {a.key for a in effective(stored, to_journal_key) if not a.is_unset}
    return sorted(key for key in entries - changes.keys() if _is_lacking(changes, key))


def _unknown_entries(assignments: Sequence[Assignment]) -> dict[int, list[Assignment]]:
    """Return copies of the entries that outlive a later dict, by the `id` of the assignment that they follow."""
    permanent = effective((assignment for assignment in assignments if not assignment.for_s), to_journal_key)
    later: dict[str, tuple[int, Assignment]] = {a.key: (n, a) for n, a in enumerate(permanent) if not is_entry(a.key)}
    result, repeated = defaultdict[int, list[Assignment]](list), set[str]()
    for position, entry in enumerate(permanent):
        above = [later[key] for key in keys_above(entry.key)[1:] if key in later] if is_entry(entry.key) else []
        dicts = [assignment for place, assignment in above if place > position]  # The innermost is the latest.
        if not dicts or any(_contains(other.key, other.value, entry.key) for other in dicts):
            continue
        if not entry.is_unset or not repeated.isdisjoint(keys_above(entry.key)):
            repeated.add(entry.key)
            result[id(dicts[0])].append(replace(dicts[0], key=entry.key, value=entry.value, is_unset=entry.is_unset))
    return result


def _is_lacking(changes: Mapping[str, Any], key: str) -> bool:
    """Return whether a key is an entry, and some changes replace what is around it with something that lacks it."""
    around = [upper for upper in keys_above(key)[1:] if upper in changes] if is_entry(key) else []
    return bool(around) and not _contains(around[0], changes[around[0]], key)


def _contains(upper: str, value: Any, key: str) -> bool:
    return look_up(value, key.removeprefix(f"{upper}.")) is not UNSET
