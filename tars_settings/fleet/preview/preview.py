"""The preview of a push: its differences and its impact, computed from a snapshot that contains the planned push."""

from collections.abc import Iterable
from itertools import chain

from msgspec import Struct
from msgspec.structs import replace

from tars_settings.fleet.changes import Changes
from tars_settings.fleet.display.differences import Difference
from tars_settings.fleet.display.setting_keys import with_typed_labels
from tars_settings.fleet.preview.impact import Impact, find_impact
from tars_settings.fleet.preview.values import Outcome
from tars_settings.fleet.push.plan import PlannedPush, draft_push
from tars_settings.fleet.snapshot.snapshot import FleetSnapshot
from tars_settings.protocol.merge import Assignment
from tars_settings.protocol.names import ALL, KeySet, keys_above, service_of
from tars_settings.protocol.temporary import CANCEL_TTL_S


class Preview(Struct, frozen=True):
    """What a push would change, and for which workers. Secrets are masked."""

    scope: str
    differences: tuple[Difference, ...]
    """The changes to the scope's effective values, including a value that stays the same but changes its source."""
    unchanged: tuple[str, ...]
    """The keys of the push that have no difference."""
    impact: Impact


def preview_push(snapshot: FleetSnapshot, scope: str, changes: Changes) -> Preview:
    """Return the preview of changes that have no plan yet. Raises PushError if they cannot be encoded."""
    return preview_plan(snapshot, draft_push(snapshot, scope, changes, None))


def preview_plan(snapshot: FleetSnapshot, plan: PlannedPush, together_with: Iterable[PlannedPush] = ()) -> Preview:
    """Return the preview of a plan, without sending a message.

    *together_with* are the plans of the same operation, which may include this one.
    """
    scope = plan.scope
    own = _list_assignments(snapshot, plan)
    planned = list(own)
    for other in together_with:
        is_related = ALL in (scope, other.scope) or service_of(other.scope) == service_of(scope)
        if is_related and other.scope != scope:
            planned += _list_assignments(snapshot, other)
    after = FleetSnapshot(snapshot.pushes.with_planned(planned), snapshot.reports)
    keys = dict.fromkeys(map(snapshot.application_of(scope).own_name, plan.changes.keys))
    roots = [key for key in keys if keys.keys().isdisjoint(keys_above(key)[1:])]
    outcome = Outcome(snapshot, after, scope, roots)
    impact = find_impact(outcome, own)
    if plan.objections:  # No worker is known to accept the values.
        impact = replace(impact, online=0, offline=0)
    return Preview(
        scope,
        with_typed_labels(snapshot, scope, chain.from_iterable(outcome.differences.values())),
        tuple(key for key in roots if not outcome.differences[key]),
        impact,
    )


def with_plan(snapshot: FleetSnapshot, plan: PlannedPush) -> FleetSnapshot:
    """Return the snapshot as if a plan were published. Mask the plan's values with it, because it has their secrets."""
    return FleetSnapshot(snapshot.pushes.with_planned(_list_assignments(snapshot, plan)), snapshot.reports)


def _list_assignments(snapshot: FleetSnapshot, plan: PlannedPush) -> list[Assignment]:
    """Return the assignments that workers would read from a push."""
    scope, delta = plan.scope, plan.delta
    # The snapshot masks the secrets that it knows more precisely: only the secret field of a nested model.
    new_secrets = KeySet(set(delta.secret) - snapshot.secret_keys(scope, delta.secret))
    return [
        Assignment(
            scope=scope,
            key=key,
            value=delta.values.get(key),
            epoch=snapshot.last_epoch(scope) + 1,
            writer_id="",
            writer="",
            at=int(snapshot.pushes.now()),
            for_s=delta.for_s,
            is_unset=key not in delta.values,
            is_ended=delta.for_s == CANCEL_TTL_S,
            is_secret=new_secrets.overlaps(key),
        )
        for key in delta.essential_keys
    ]
