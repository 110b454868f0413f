"""Which pushed values a stronger scope overrides (PROTOCOL rule H7)."""

from collections.abc import Sequence
from itertools import groupby
from operator import attrgetter
from typing import Any

from msgspec import UNSET

from tars_settings.protocol.merge import Assignment, look_up, merge_effective
from tars_settings.protocol.names import overlap


def find_shadowed(assignments: Sequence[Assignment]) -> list[tuple[Assignment, Assignment]]:
    """Return each effective assignment whose value does not reach a worker, with the one that overrides it."""
    scopes = [list(group) for _, group in groupby(assignments, attrgetter("scope"))]
    result = []
    for number, own in enumerate(scopes[:-1]):
        others = [assignment for scope in scopes[number + 1 :] for assignment in scope]
        stronger: dict[str, list[Assignment]] = {}
        for assignment in others:
            stronger.setdefault(_field(assignment), []).append(assignment)
        contested = [assignment for assignment in own if _field(assignment) in stronger]
        wanted, in_effect = merge_effective(contested), merge_effective([*contested, *others] if contested else ())
        for assignment in contested:
            if not _contains(look_up(in_effect, assignment.key), look_up(wanted, assignment.key)):
                rivals = reversed(stronger[_field(assignment)])
                result.append(
                    (assignment, next(a for a in rivals if overlap(a.key, assignment.key) and not a.is_unset))
                )
    return result


def _field(assignment: Assignment) -> str:
    return assignment.key.partition(".")[0]


def _contains(value: Any, part: Any) -> bool:
    """Return whether a value has everything of *part*. Stronger scopes may add entries to an object."""
    if isinstance(value, dict) and isinstance(part, dict):
        return all(_contains(value.get(name, UNSET), inner) for name, inner in part.items())
    return bool(value == part)
