"""Validating pushes that only remove values. Each is validated when it is due, as it may need the earlier pushes.

No schema shows whether a group's values need the service's, or the service's need the group's. So a removal is
published before the push of a wider scope only if workers accept the removal at that point. Otherwise, it goes last.
"""

from collections import deque
from collections.abc import Callable, Iterator, Sequence

from msgspec.structs import replace

from tars_settings.errors import ObjectionError
from tars_settings.fleet.changes import Changes
from tars_settings.fleet.push.plan import PlannedPush, Validation
from tars_settings.fleet.snapshot import FleetSnapshot

SECTION_REMEDY = (
    "To remove a section, first unset its secrets, and remove it from narrower scopes in an earlier commit."
)


def validate_in_turn(
    snapshot: FleetSnapshot,
    plans: Sequence[PlannedPush],
    make_plan: Callable[[str, Changes, Validation], PlannedPush],
    *,
    is_strict: bool,
) -> Iterator[PlannedPush]:
    """Yield each plan when it is due. Publish it before taking the next one. Blocks to query workers.

    If *is_strict*, raises ObjectionError for a removal that workers reject even after the pushes of all wider scopes.
    """
    pending = deque(plans)
    while pending:
        plan = pending.popleft()
        above = snapshot.scopes_above(plan.scope)
        precedes_wider = any(later.scope in above for later in pending)
        if plan.changes.values or not (is_strict or precedes_wider):
            yield plan
            continue
        try:
            validated = make_plan(plan.scope, plan.changes, Validation.REMOVALS)
        except ObjectionError as error:
            if precedes_wider:
                pending.append(plan)
                continue
            error.add_note(f"Nothing was pushed to {plan.scope}. {SECTION_REMEDY} To push anyway, add --force.")
            raise
        # Only in strict mode, warn about the workers that could not validate the removal (`unvalidated`). Otherwise,
        # the validation served only to order the pushes, and the warning would be noise.
        yield replace(plan, unvalidated=validated.unvalidated) if is_strict else plan
