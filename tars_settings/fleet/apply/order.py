"""The order in which `apply` publishes its pushes, so that no worker briefly gets an unintended value.

Between a scope's push and those of the wider scopes that it inherits from, its workers hold a mixture of old and new
values. Each push goes after the wider ones, unless an earlier place gives a better mixture. A scope has only one push,
so every place can be bad: for example, if the scope gains one override and loses another. `find_passing_values`
then refuses the commit.

Settings can depend on each other in ways that no schema shows. So if two places are equally good, a push that adds an
override goes before the wider push that changes the same key. Likewise, a push that only removes values goes before a
wider push that only removes values, unless workers reject that order (see `removals`).
"""

import math
from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from enum import Enum, auto
from typing import Any

from msgspec import UNSET

from tars_settings.fleet.apply.planned_values import PlannedValues
from tars_settings.fleet.push.cautions import Caution
from tars_settings.fleet.push.plan import PlannedPush, with_current_names
from tars_settings.fleet.snapshot.snapshot import FleetSnapshot
from tars_settings.protocol.merge import look_up, overlay
from tars_settings.protocol.names import KeySet, quote_name


class _Passing(Enum):
    """What workers hold only between two pushes."""

    VALUE = auto()
    """A value that is neither the old nor the new one."""
    PART_OF_ADDED_SECTION = auto()
    PART_OF_REMOVED_SECTION = auto()


def order_pushes(snapshot: FleetSnapshot, plans: Sequence[PlannedPush]) -> list[PlannedPush]:
    """Return the plans in the order of publishing. Pass *plans* sorted from the widest scope to the narrowest."""
    old, new = PlannedValues(snapshot), PlannedValues(snapshot, plans)
    by_scope = {plan.scope: plan for plan in plans}
    # The sort key of each scope's push. Keys end in `inf` to leave room for inserting a push before another:
    # `(2, 1, -3, inf)` sorts just before `(2, inf)`.
    ranks: dict[str, tuple[float, ...]] = {}
    for number, plan in enumerate(plans):
        above = snapshot.scopes_above(plan.scope)
        wider = [by_scope[scope] for scope in sorted(ranks.keys() & above, key=ranks.__getitem__)]
        if successor := _find_successor(snapshot, plan, wider, old, new):
            # Sort just before `successor`. Ties go to the wider scope (`len(above)`), and then to the later plan
            # (`-number`).
            ranks[plan.scope] = (*ranks[successor.scope][:-1], len(above), -number, math.inf)
        else:
            ranks[plan.scope] = (number, math.inf)
    return sorted(plans, key=lambda plan: ranks[plan.scope])


def find_passing_values(snapshot: FleetSnapshot, plans: Sequence[PlannedPush]) -> list[Caution]:
    """Return a caution if publishing in this order would give an online worker a value that nobody has asked for."""
    if len(plans) < 2:
        return []
    old, new = PlannedValues(snapshot), PlannedValues(snapshot, plans)
    positions = {plan.scope: position for position, plan in enumerate(plans)}
    for worker in snapshot.workers():
        order = sorted(filter(positions.__contains__, worker.scopes), key=positions.__getitem__)
        if not worker.is_online or len(order) < 2:
            continue
        if _Transition(snapshot, worker.scopes, old, new).count_passing(order)[_Passing.VALUE]:
            text = (
                f"Between the pushes to {' and '.join(order)}, "
                f"{worker.name} would get a value that is neither its old nor its new one."
            )
            return [Caution(text, "Split the commit: first add or change values, and remove overrides afterwards.")]
    return []


def _find_successor(
    snapshot: FleetSnapshot, plan: PlannedPush, wider: Sequence[PlannedPush], old: PlannedValues, new: PlannedValues
) -> PlannedPush | None:
    """Return which of the *wider* pushes, given in their order, a plan must precede. None if it goes last."""
    if not wider:
        return None
    transition = _Transition(snapshot, snapshot.scopes_above(plan.scope), old, new)
    scopes = [other.scope for other in wider]
    successor, best = None, transition.count_passing([*scopes, plan.scope])
    for place in reversed(range(len(wider))):
        passing = transition.count_passing([*scopes[:place], plan.scope, *scopes[place:]])
        if _is_earlier_better(passing, best) or (passing == best and _wins_tie(snapshot, plan, wider[place], old)):
            successor, best = wider[place], passing
    return successor


def _wins_tie(snapshot: FleetSnapshot, plan: PlannedPush, wider: PlannedPush, old: PlannedValues) -> bool:
    if not plan.changes.values:
        return not wider.changes.values
    changed = KeySet(with_current_names(snapshot, wider).keys)
    overridden = changed.overlapping(with_current_names(snapshot, plan).values)
    return any(look_up(old.of(plan.scope), key) is UNSET for key in overridden)


class _Transition:
    """The values that a worker holds on its way from the old state to the new one. Its *scopes* start at the widest."""

    def __init__(self, snapshot: FleetSnapshot, scopes: Sequence[str], old: PlannedValues, new: PlannedValues) -> None:
        self._snapshot, self._scopes = snapshot, scopes
        self._old, self._new = old, new

    def count_passing(self, order: Sequence[str]) -> Counter[_Passing]:
        """Count what the worker holds only in passing, if the scopes are pushed in this order."""
        before, after = self._values_after(()), self._values_after(order)
        passing = Counter[_Passing]()
        for count in range(1, len(order)):
            passing.update(self._find_passing(before, self._values_after(order[:count]), after))
        return passing

    def _values_after(self, pushed: Collection[str]) -> dict[str, Any]:
        values: dict[str, Any] = {}
        for scope in self._scopes:
            source = self._new if scope in pushed else self._old
            values = overlay(values, source.of(scope))
        return values

    def _find_passing(
        self, before: Any, between: Mapping[str, Any], after: Any, prefix: str = ""
    ) -> Iterator[_Passing]:
        names = set(between).union(*(tree for tree in (before, after) if isinstance(tree, dict)))
        for name in names:
            key = prefix + quote_name(name)
            old, passing, new = (self._get(tree, name, key) for tree in (before, between, after))
            if passing in (old, new):
                continue
            if not isinstance(passing, dict):
                yield _Passing.VALUE
                continue
            if not isinstance(old, dict):
                yield _Passing.PART_OF_ADDED_SECTION
            elif not isinstance(new, dict):
                yield _Passing.PART_OF_REMOVED_SECTION
            yield from self._find_passing(old, passing, new, f"{key}.")

    def _get(self, tree: Any, name: str, key: str) -> Any:
        """Return the entry *name* of *tree*. For a dict that is not pushed, return the default that a push replaces."""
        value = tree.get(name, UNSET) if isinstance(tree, dict) else tree
        if value is UNSET:
            for part in self._snapshot.scope_schema(self._scopes[-1]).schema.find(key):
                if isinstance(part.default, dict) and not part.has_fields:
                    return part.default
        return value


def _is_earlier_better(earlier: Counter[_Passing], later: Counter[_Passing]) -> bool:
    if later[_Passing.VALUE]:
        return True
    if earlier[_Passing.VALUE]:
        return False
    # The rule: the wider scope's part of a section is valid on its own, because workers outside the narrower scope hold
    # nothing else. Suppose that the service has `tls.cert` and `tls.key`, and a host overrides only `tls.key`. The
    # host's part alone may be invalid, so remove the service's part last, and add it first.
    if later[_Passing.PART_OF_REMOVED_SECTION]:
        return True
    return earlier[_Passing.PART_OF_ADDED_SECTION] < later[_Passing.PART_OF_ADDED_SECTION]
