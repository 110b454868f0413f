"""Dict entries whose names are not identifiers, such as `quotas.living-room` (PROTOCOL rules K1 and S1).

Journals store them under a separate prefix, so that versions before 0.4.0 preserve but ignore them. This module hides
that encoding: higher layers see an ordinary key below the dict.
"""

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from msgspec import UNSET
from msgspec.structs import replace

from tars_settings.protocol.merge import Assignment, effective, look_up
from tars_settings.protocol.names import is_entry, keys_above, to_journal_key


def as_ordinary_keys(assignments: Sequence[Assignment]) -> Sequence[Assignment]:
    """Normalize one scope's assignments so that prefixed entries behave like ordinary keys.

    The tombstones that accompany a dict are dropped. Entries that the dict's writer had not seen are repeated after it.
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
    """Return the entries that a push must unset because it replaces their dict with one that omits them.

    *stored* lists all of the scope's assignments as the journals store them, including expired ones.
    """
    changes = dict.fromkeys(removed) | dict(values)
    entries = {a.key for a in effective(stored, to_journal_key) if not a.is_unset}
    return sorted(key for key in entries - changes.keys() if _is_lacking(changes, key))


def _unknown_entries(assignments: Sequence[Assignment]) -> dict[int, list[Assignment]]:
    """Return copies of the entries that outlive a later dict, keyed by the `id` of the assignment that they follow."""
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
    """Return whether *key* is an entry whose parent *changes* replaces with a value that omits the entry."""
    around = [upper for upper in keys_above(key)[1:] if upper in changes] if is_entry(key) else []
    return bool(around) and not _contains(around[0], changes[around[0]], key)


def _contains(upper: str, value: Any, key: str) -> bool:
    return look_up(value, key.removeprefix(f"{upper}.")) is not UNSET
