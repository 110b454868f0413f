"""Detection of pushed values that a higher-precedence scope overrides (PROTOCOL rule H7)."""

from collections.abc import Sequence
from itertools import groupby
from operator import attrgetter
from typing import Any

from msgspec import UNSET

from tars_settings.protocol.merge import Assignment, build_origins, look_up, merge_effective, origins_at
from tars_settings.protocol.names import overlap


def shadowed_values(assignments: Sequence[Assignment]) -> list[tuple[Assignment, Assignment]]:
    """Return each shadowed assignment, paired with the assignment that overrides it."""
    scopes = [list(group) for _, group in groupby(assignments, attrgetter("scope"))]
    result = []
    for number, own in enumerate(scopes[:-1]):
        others = [assignment for scope in scopes[number + 1 :] for assignment in scope]
        fields = set(map(_field, others))
        contested = [assignment for assignment in own if _field(assignment) in fields]
        if not contested:
            continue
        wanted, in_effect = merge_effective(contested), merge_effective([*contested, *others])
        origins, places = build_origins([*contested, *others]), {a.push: n for n, a in enumerate(others)}
        for assignment in contested:
            if not _contains(look_up(in_effect, assignment.key), look_up(wanted, assignment.key)):
                winners = [a for a in origins_at(origins, assignment.key).values() if a.push in places]
                # A dict from a lower scope may have replaced an intermediate null.
                winners = winners or [a for a in others if overlap(a.key, assignment.key) and not a.is_unset]
                result.append((assignment, max(winners, key=lambda a: places[a.push])))
    return result


def _field(assignment: Assignment) -> str:
    return assignment.key.partition(".")[0]


def _contains(value: Any, part: Any) -> bool:
    """Return whether *value* includes all of *part*. Higher-precedence scopes may add entries to a dict."""
    if isinstance(value, dict) and isinstance(part, dict):
        return all(_contains(value.get(name, UNSET), inner) for name, inner in part.items())
    return bool(value == part)
