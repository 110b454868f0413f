"""The permanent values of each scope, before or after the pushes of one `apply`."""

from collections.abc import Iterable
from typing import Any

from tars_settings.fleet.push.plan import PlannedPush, with_current_names
from tars_settings.fleet.snapshot.snapshot import FleetSnapshot
from tars_settings.protocol.merge import Assignment, merge
from tars_settings.schema.encoding import encode_value


class PlannedValues:
    """The fleet's values once *plans* are published. Each scope is computed once."""

    def __init__(self, snapshot: FleetSnapshot, plans: Iterable[PlannedPush] = ()) -> None:
        self._snapshot = snapshot
        self._plans = {plan.scope: plan for plan in plans}
        self._values: dict[str, dict[str, Any]] = {}

    def of(self, scope: str) -> dict[str, Any]:
        """Return a scope's own permanent values, as nested dicts."""
        if scope not in self._values:
            self._values[scope] = merge(self._list_assignments(scope))
        return self._values[scope]

    def _list_assignments(self, scope: str) -> list[Assignment]:
        assignments = [assignment for assignment in self._snapshot.assignments(scope) if not assignment.for_s]
        if scope in self._plans:
            changes = with_current_names(self._snapshot, self._plans[scope])
            for key in sorted(changes.keys):
                value, is_unset = encode_value(key, changes.values.get(key)), key not in changes.values
                assignments.append(
                    Assignment(scope, key, value, epoch=0, writer_id="", writer="", at=0, is_unset=is_unset)
                )
        return assignments
