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
from tars_settings.protocol.entry_order import parse_places, places_above
from tars_settings.protocol.merge import Assignment
from tars_settings.protocol.names import KeySet, keys_above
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


def preview_plan(snapshot: FleetSnapshot, plan: PlannedPush, after: FleetSnapshot | None = None) -> Preview:
    """Return the preview of a plan, without sending a message.

    If the operation has further plans, *after* is the result of `with_plans` for all of them.
    """
    outcome = _find_outcome(snapshot, after or with_plans(snapshot, [plan]), plan)
    impact = find_impact(outcome, _list_assignments(snapshot, plan))
    # The values have failed validation, so count no worker as getting the change.
    if plan.objections:
        impact = replace(impact, online=0, offline=0)
    unchanged = tuple(key for key, differences in outcome.differences.items() if not differences)
    return Preview(plan.scope, _list_differences(outcome), unchanged, impact)


def diff_plan(snapshot: FleetSnapshot, plan: PlannedPush) -> tuple[Difference, ...]:
    """Return the `Preview.differences` of a plan, without predicting anything for each worker."""
    return _list_differences(_find_outcome(snapshot, with_plans(snapshot, [plan]), plan))


def _find_outcome(before: FleetSnapshot, after: FleetSnapshot, plan: PlannedPush) -> Outcome:
    keys = dict.fromkeys(map(before.class_set_of(plan.scope).own_name, plan.changes.keys))
    roots = [key for key in keys if keys.keys().isdisjoint(keys_above(key)[1:])]
    return Outcome(before, after, plan.scope, roots)


def _list_differences(outcome: Outcome) -> tuple[Difference, ...]:
    return with_typed_labels(outcome.before, outcome.scope, chain.from_iterable(outcome.differences.values()))


def with_plans(snapshot: FleetSnapshot, plans: Iterable[PlannedPush]) -> FleetSnapshot:
    """Return the snapshot as if the *plans* were published.

    Use the result to mask the planned values: only it knows which keys the plans mark as secret.
    """
    planned = chain.from_iterable(_list_assignments(snapshot, plan) for plan in plans)
    return FleetSnapshot(snapshot.pushes.with_planned(planned), snapshot.reports)


def _list_assignments(snapshot: FleetSnapshot, plan: PlannedPush) -> list[Assignment]:
    """Return the assignments that workers would read from a push."""
    scope, delta = plan.scope, plan.delta
    # `is_secret` masks a whole value, even a model with just one secret field. So set it only for new secrets. The
    # snapshot already masks the known ones, field by field.
    new_secrets = KeySet(set(delta.secret) - snapshot.secret_keys(scope, delta.secret))
    places = parse_places(delta.places)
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
            places=places_above(key, places),
        )
        for key in delta.essential_keys
    ]
