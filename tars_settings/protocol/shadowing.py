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
    """Return each assignment that a higher-precedence scope overrides, paired with the overriding assignment.

    *assignments* are in merge order: scope by scope, from the lowest precedence to the highest.
    """
    shadowed = []
    end = 0
    for _, group in groupby(assignments, attrgetter("scope")):
        own = list(group)
        end += len(own)
        stronger = assignments[end:]
        if stronger:
            shadowed += _find_shadowed(own, stronger)
    return shadowed


def _find_shadowed(own: Sequence[Assignment], stronger: Sequence[Assignment]) -> list[tuple[Assignment, Assignment]]:
    """Return each of a scope's *own* assignments that is overridden, paired with the last one that overrides it.

    *stronger* are the assignments of the scopes with a higher precedence. Those that only repeat a value do not
    override it.
    """
    stronger_fields = {top_level_field(assignment.key) for assignment in stronger}
    contested = [assignment for assignment in own if top_level_field(assignment.key) in stronger_fields]
    if not contested:
        return []

    wanted = merge_effective(contested)
    in_effect = merge_effective([*contested, *stronger])
    origins = build_origins([*contested, *stronger])
    positions = {assignment.push: position for position, assignment in enumerate(stronger)}
    shadowed = []
    for assignment in contested:
        key = assignment.key
        if _contains(look_up(in_effect, key), look_up(wanted, key)):
            continue
        winners = _find_winners(assignment, stronger, origins, wanted=wanted, in_effect=in_effect)
        shadowed.append((assignment, max(winners, key=lambda winner: positions[winner.push])))
    return shadowed


def _find_winners(
    shadowed: Assignment, stronger: Sequence[Assignment], origins: Any, *, wanted: Any, in_effect: Any
) -> list[Assignment]:
    """Return the *stronger* assignments that override a *shadowed* one. There is at least one.

    *wanted* are the values of its scope alone. *in_effect* are those of all scopes, and *origins* says who set them.
    """
    contradicting = []
    adding = []
    for leaf, origin in origins_at(origins, shadowed.key).items():
        if origin.scope == shadowed.scope:
            continue
        wanted_value = look_up(wanted, leaf)
        if wanted_value is not UNSET and wanted_value != look_up(in_effect, leaf):
            contradicting.append(origin)
        else:
            adding.append(origin)
    if contradicting:
        return contradicting
    if adding:
        # Blame the assignments that added entries, because they have turned this scope's value into a dict. For
        # example, a stronger `audio.gain=1` overrides `audio=null`.
        return adding
    # Suppose that a stronger `audio=null` erases `audio.gain`, and `audio.rate=2` then turns the null into a dict. Now
    # `origins` has no entry for `audio.gain`, so blame every stronger assignment that overlaps the key.
    return [other for other in stronger if overlap(other.key, shadowed.key) and not other.is_unset]


def unsets_other_entries(scope: str, key: str, assignments: Sequence[Assignment]) -> bool:
    """Return whether *scope* has unset a key, and thereby removed only entries that no other scope sets.

    Workers report such an unset as shadowed, although they follow all of it. *assignments* are those of *scope* and
    of the scopes over it, including superseded ones. False if they do not show what was removed.
    """
    own = [it for it in assignments if it.scope == scope]
    others = [it for it in assignments if it.scope != scope]
    at_key = [it for it in effective(own) if it.key == key]
    if not at_key or not at_key[-1].is_unset:
        return False

    unset = at_key[-1]
    removed = _set_keys([it for it in own if it.epoch < unset.epoch], key)
    if not removed:
        return False
    kept = _set_keys(others, key)
    # A push of a whole dict concerns every entry: `quotas={"a": 1}` also says that there is no `quotas.b`. So the
    # scopes may conflict even if they name different entries.
    if any(is_at_or_above(other, key) for other in (*removed, *kept)):
        return False
    return not any(overlap(one, other) for one, other in product(removed, kept))


def _set_keys(assignments: Sequence[Assignment], key: str) -> list[str]:
    """Return the keys at, above or below *key* to which the assignments give a value."""
    return [it.key for it in without_removed(effective(assignments)) if overlap(it.key, key)]


def _contains(value: Any, part: Any) -> bool:
    """Return whether *value* includes all of *part*. Higher-precedence scopes may add entries to a dict."""
    if isinstance(value, dict) and isinstance(part, dict):
        return all(_contains(value.get(name, UNSET), inner) for name, inner in part.items())
    return bool(value == part)
