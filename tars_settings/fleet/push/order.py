"""The order in which the pushes of one operation are published, so that no worker gets a value only in passing.

The widest scope goes first: a scope that drops an override then falls back to the new inherited value. But a scope
that gets a new override goes before all those, or its workers would inherit the value that it is meant to exempt them
from. A scope that does both has one push, and counts as the second kind.
"""

from collections.abc import Mapping, Sequence

from tars_settings.fleet.push.plan import PlannedPush, with_current_names
from tars_settings.fleet.snapshot.snapshot import FleetSnapshot
from tars_settings.protocol.names import KeySet


def with_new_overrides_first(snapshot: FleetSnapshot, plans: Sequence[PlannedPush]) -> list[PlannedPush]:
    """Return plans in the order of publishing. They must be sorted from the widest scope to the narrowest."""
    changed = {plan.scope: KeySet(with_current_names(snapshot, plan).keys) for plan in plans}
    overrides, others = [], []
    for plan in plans:
        if _overrides_a_change(snapshot, plan, changed):
            overrides.append(plan)
        else:
            others.append(plan)
    return [*reversed(overrides), *others]


def _overrides_a_change(snapshot: FleetSnapshot, plan: PlannedPush, changed: Mapping[str, KeySet]) -> bool:
    """Return whether a plan newly overrides a key that is *changed* in a scope that it inherits from."""
    inherited = [changed[scope] for scope in snapshot.scopes_above(plan.scope)[:-1] if scope in changed]
    own = {it.key for it in snapshot.assignments(plan.scope) if not (it.is_unset or it.for_s)}
    for key, value in with_current_names(snapshot, plan).values.items():
        may_be_new = key not in own or isinstance(value, dict)  # A dict overrides only the entries that it lists.
        if may_be_new and any(keys.overlaps(key) for keys in inherited):
            return True
    return False
