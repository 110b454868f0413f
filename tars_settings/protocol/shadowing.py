"""Detection of pushed values that a higher-precedence scope overrides (PROTOCOL rule H7)."""

from collections.abc import Sequence
from itertools import groupby, product
from operator import attrgetter
from typing import Any

from msgspec import UNSET

from tars_settings.protocol.merge import (
    Assignment,
    build_origins,
    effective,
    look_up,
    merge_effective,
    origins_at,
    without_removed,
)
from tars_settings.protocol.names import is_at_or_above, overlap, top_level_field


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


def unsets_other_entries(scope: str, key: str, assignments: Sequence[Assignment]) -> bool:
    """Return whether *scope* has unset a key, and thereby removed only entries that no other scope sets.

    Workers report such an unset as shadowed, although they follow all of it. *assignments* are those of *scope* and
    of the scopes over it, including superseded ones. False if they do not show what was removed.
    """
    own = [it for it in assignments if it.scope == scope]
    latest = [it for it in effective(own) if it.key == key]
    if not latest or not latest[-1].is_unset:
        return False
    earlier = [it for it in own if it.epoch < latest[-1].epoch]
    removed = _set_keys(earlier, key)
    kept = _set_keys([it for it in assignments if it.scope != scope], key)
    # A whole object also decides the entries that it omits.
    if not removed or any(is_at_or_above(other, key) for other in (*removed, *kept)):
        return False
    return not any(overlap(one, other) for one, other in product(removed, kept))


def _set_keys(assignments: Sequence[Assignment], key: str) -> list[str]:
    """Return the keys at, above or below *key* to which the assignments give a value."""
    return [it.key for it in without_removed(effective(assignments)) if overlap(it.key, key)]


def _field(assignment: Assignment) -> str:
    return top_level_field(assignment.key)


def _contains(value: Any, part: Any) -> bool:
    """Return whether *value* includes all of *part*. Higher-precedence scopes may add entries to a dict."""
    if isinstance(value, dict) and isinstance(part, dict):
        return all(_contains(value.get(name, UNSET), inner) for name, inner in part.items())
    return bool(value == part)
