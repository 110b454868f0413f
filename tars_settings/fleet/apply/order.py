"""The order in which `apply` publishes its pushes, so that no worker briefly gets an unintended value.

Between a scope's push and those of the wider scopes that it inherits from, its workers hold a mixture of old and new
values. Each push goes after the wider ones, unless an earlier place gives a better mixture. A scope has only one push,
so every place can be bad: for example, if the scope gains one override and loses another. Its push then goes first.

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
        if successor := _Transition(snapshot, plan, old, new).find_successor(wider):
            # Sort just before `successor`. Ties go to the wider scope (`len(above)`), and then to the later plan
            # (`-number`).
            ranks[plan.scope] = (*ranks[successor.scope][:-1], len(above), -number, math.inf)
        else:
            ranks[plan.scope] = (number, math.inf)
    return sorted(plans, key=lambda plan: ranks[plan.scope])


class _Transition:
    """The values that one scope's workers hold on their way from the old state to the new one."""

    def __init__(self, snapshot: FleetSnapshot, plan: PlannedPush, old: PlannedValues, new: PlannedValues) -> None:
        self._snapshot, self._plan, self._scope = snapshot, plan, plan.scope
        self._old, self._new = old, new

    def find_successor(self, wider: Sequence[PlannedPush]) -> PlannedPush | None:
        """Return which of the *wider* pushes, given in their order, this one must precede. None if it goes last."""
        if not wider:
            return None
        scopes = [plan.scope for plan in wider]
        successor, best = None, self._count_passing([*scopes, self._scope])
        for place in reversed(range(len(wider))):
            passing = self._count_passing([*scopes[:place], self._scope, *scopes[place:]])
            if _is_earlier_better(passing, best) or (passing == best and self._wins_tie(wider[place])):
                successor, best = wider[place], passing
        return successor

    def _wins_tie(self, wider: PlannedPush) -> bool:
        if not self._plan.changes.values:
            return not wider.changes.values
        changed = KeySet(with_current_names(self._snapshot, wider).keys)
        overridden = changed.overlapping(with_current_names(self._snapshot, self._plan).values)
        return any(look_up(self._old.of(self._scope), key) is UNSET for key in overridden)

    def _count_passing(self, order: Sequence[str]) -> Counter[_Passing]:
        before, after = self._values_after(()), self._values_after(order)
        passing = Counter[_Passing]()
        for count in range(1, len(order)):
            passing.update(self._find_passing(before, self._values_after(order[:count]), after))
        return passing

    def _values_after(self, pushed: Collection[str]) -> dict[str, Any]:
        values: dict[str, Any] = {}
        for scope in self._snapshot.scopes_above(self._scope):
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
            for part in self._snapshot._scope_schema(self._scope).schema.find(key):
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
