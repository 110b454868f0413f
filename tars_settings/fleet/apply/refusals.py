"""What `apply` foresees to be lost or ignored, beyond the cautions of each single push."""

from collections.abc import Iterator, Mapping, Sequence

from tars_settings.fleet.apply.comparison import DesiredScope, find_pruning
from tars_settings.fleet.apply.planned_values import PlannedValues
from tars_settings.fleet.apply.scopes import EMPTY_SECTION, with_unlisted
from tars_settings.fleet.apply.sections import find_half_pruned, has_plain_part, will_be_off
from tars_settings.fleet.apply.undone import find_repeats
from tars_settings.fleet.changes import Changes
from tars_settings.fleet.push.cautions import Caution, find_standing_advice
from tars_settings.fleet.push.plan import PlannedPush
from tars_settings.fleet.snapshot import FleetSnapshot
from tars_settings.protocol.names import KeySet
from tars_settings.protocol.trust import Writer
from tars_settings.text import quote_argument


def list_cautions(
    snapshot: FleetSnapshot,
    desired: Mapping[str, DesiredScope],
    plans: Sequence[PlannedPush],
    *,
    prune: bool,
    writer: Writer | None,
) -> list[Caution]:
    """Return the cautions about the files and the plans, and advice about the values that do not change."""
    cautions = _list_own_cautions(plans)
    planned = PlannedValues(snapshot, plans)
    changes_by_scope = {plan.scope: plan.changes for plan in plans}
    for scope, wanted in desired.items():
        changes = changes_by_scope.get(scope, Changes())
        unchanged = {key: value for key, value in wanted.values.items() if key not in changes.values}
        cautions += wanted.cautions
        cautions += find_standing_advice(snapshot, scope, unchanged)
        cautions += _check_empty_sections(snapshot, planned, scope, wanted)
        if prune:
            cautions += _check_pruning(snapshot, planned, scope, wanted)
    if prune and writer:
        cautions += _find_deleted_sections(snapshot, desired, writer)
    cautions += find_repeats(snapshot, plans)
    return cautions


def _list_own_cautions(plans: Sequence[PlannedPush]) -> list[Caution]:
    """Return the cautions of the plans, except about a required value that one removes and another sets."""
    cautions: list[Caution] = []
    pushed = KeySet()
    for plan in plans:
        cautions += plan.cautions + plan.unchecked
        for key in plan.changes.values:
            pushed.add(key)
    return [caution for caution in cautions if not (caution.missing and pushed.overlaps(caution.missing))]


def _check_empty_sections(
    snapshot: FleetSnapshot, planned: PlannedValues, scope: str, wanted: DesiredScope
) -> Iterator[Caution]:
    for key in wanted.empty_sections:
        if will_be_off(snapshot, planned, scope, key):
            text = f"`{key}: {{}}` of {scope} sets no value, so {key} will be off."
            yield Caution(text, "To turn it on, list one of its fields. Otherwise, remove the line.")


def _check_pruning(
    snapshot: FleetSnapshot, planned: PlannedValues, scope: str, wanted: DesiredScope
) -> Iterator[Caution]:
    """Yield a caution if pruning would erase a secret, or would keep more than secrets."""
    pruning = find_pruning(snapshot, scope, wanted)
    for key in find_half_pruned(snapshot, planned, scope, wanted.values, pruning.unset):
        text = f"--prune keeps a secret in {key} of {scope}, so {key} would stay on, with default fields."
        yield Caution(text, f"To turn it off, run {_format_unset(scope, key)}.")
    for key, value in pruning.kept.items():
        is_known = bool(snapshot.scope_schema(scope).find(key))
        if is_known and isinstance(value, dict | list) and has_plain_part(snapshot, scope, key, value):
            text = f"--prune cannot remove {key} of {scope}, which was pushed whole and may contain a secret."
            remedy = "To keep it, add its other fields to the files, or declare the whole setting as a secret."
            yield Caution(text, f"To remove it, run {_format_unset(scope, key)}. {remedy}")


def _format_unset(scope: str, key: str) -> str:
    return f"`tars-settings unset {scope} {quote_argument(key)}`"


def _find_deleted_sections(
    snapshot: FleetSnapshot, desired: Mapping[str, DesiredScope], writer: Writer
) -> Iterator[Caution]:
    """Yield a caution for each unlisted group or host whose values may have come from the files.

    Nothing marks a push as made by `apply`, so the writer key is the evidence. Other writers' scopes are left alone.
    """
    for scope in snapshot.sort_scopes(with_unlisted(snapshot, desired).keys() - desired.keys()):
        own = KeySet(it.key for it in snapshot.assignments(scope) if it.writer == writer.name and not it.for_s)
        if any(map(own.overlaps, find_pruning(snapshot, scope, EMPTY_SECTION).unset)):
            text = f"{scope} has no section in the files, so --prune would keep the values that {writer.name} pushed."
            remedy = "To remove them, add an empty section, or pass --prune-unlisted. To keep them, list them."
            yield Caution(text, remedy)
