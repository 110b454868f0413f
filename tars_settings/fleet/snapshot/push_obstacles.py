"""What keeps a worker from using the values of one push, whether that push is published or only planned.

`holdings` says what the worker holds now, and compares `PushObstacle.kind` with the other types of reasons.
"""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from typing import Any, Literal, NamedTuple

from msgspec import UNSET

from tars_settings.fleet.snapshot.field_index import FieldIndex
from tars_settings.fleet.snapshot.holdings import Obstacle, WorkerView
from tars_settings.protocol.merge import Assignment, effective, look_up, merge, without_removed
from tars_settings.protocol.names import KeySet, keys_above, overlap, top_level_field
from tars_settings.protocol.shadowing import shadowed_values, unsets_other_entries
from tars_settings.protocol.status import Shadow


class PushObstacle(NamedTuple):
    """One reason why a worker that has received a push does not use one of its values."""

    kind: Obstacle | Literal["override"]
    key: str
    """Empty if the worker rejects the whole push."""
    message: str = ""
    """The reason for a rejection."""
    source: str = ""
    """The overriding scope, or the kind of local source."""
    value: Any = UNSET
    """The unmasked value of the overriding scope. UNSET if that scope leaves none at this key."""


def explain_push(
    view: WorkerView, scope: str, epoch: int, keys: Collection[str], uncovering: Iterable[str] = ()
) -> list[PushObstacle]:
    """Return why the worker does not use the values of a push that it has received. Empty if it uses them all.

    *uncovering* are those of *keys* that the push unsets or cancels, so that other pushed values apply again.
    """
    pushed = KeySet(keys)
    under_any_name = view.with_own_names(keys)

    rejections = _find_rejections(view, scope, epoch, pushed, uncovering)
    local = _find_hidden(view, pushed, under_any_name)
    undefined = [PushObstacle("undefined", key) for key in view.status.unknown if pushed.overlaps(key)]
    restarts = _find_restarts(view, under_any_name, rejections)
    # If the worker sets a key locally or does not define it, it uses no pushed value for that key. Do not also
    # report that another scope, such as its group, overrides the key.
    unused = KeySet(obstacle.key for obstacle in (*local, *undefined))
    overrides = [override for override in find_push_overrides(view, scope, keys) if not unused.overlaps(override.key)]
    return [*rejections, *local, *undefined, *restarts, *overrides]


def _find_hidden(view: WorkerView, pushed: KeySet, under_any_name: KeySet) -> list[PushObstacle]:
    """Return one obstacle for each pushed setting that a local source overrides."""
    hidden = filter(under_any_name.overlaps, view.status.hidden)
    # If a setting was renamed, the worker lists it under both its old and its new name. Report it once, under the
    # name that was pushed. That name sorts last, so it replaces the other one in this dict.
    by_setting = {view.own_name(key): key for key in sorted(hidden, key=pushed.overlaps)}
    return [PushObstacle("local", key, source=view.overriding_source(key)) for key in by_setting.values()]


def _find_restarts(view: WorkerView, pushed: KeySet, rejections: Sequence[PushObstacle]) -> list[PushObstacle]:
    restarts = []
    for key in filter(pushed.overlaps, view.status.restart):
        # A rejected value cannot be waiting for a restart. The restart is then for an earlier push, so skip it.
        is_rejected = any(not it.key or overlap(view.own_name(it.key), key) for it in rejections)
        if not is_rejected:
            restarts.append(PushObstacle("restart", key))
    return restarts


def _find_rejections(
    view: WorkerView, scope: str, epoch: int, pushed: KeySet, uncovering: Iterable[str]
) -> list[PushObstacle]:
    """Return the worker's rejections of a push, and of the earlier values that the push uncovers."""
    if not view.has_rejections:
        return []
    found = []
    for refusal in view.status.refused:
        if (refusal.scope, refusal.epoch) == (scope, epoch) and (not refusal.key or pushed.overlaps(refusal.key)):
            found.append(PushObstacle("rejected", refusal.key, refusal.message))
    for key in uncovering:
        for change in view.rejected_at(view.own_name(key)):
            is_this_push = (change.scope, change.epoch) == (scope, epoch)
            rejection = view.find_refusal(change)
            if rejection and not is_this_push and change.scope not in view.scopes_over(scope):
                found.append(PushObstacle("rejected", key, rejection.message))
    return list(dict.fromkeys(found))


def find_push_overrides(view: WorkerView, scope: str, keys: Collection[str]) -> list[PushObstacle]:
    """Return those of a scope's *keys* that a scope with higher precedence overrides on this worker."""
    reported = view.status.shadowed
    shadows: list[Shadow] = []
    if reported is not None:
        for shadow in reported:
            if shadow.scope != scope or shadow.key not in keys:
                continue
            accepted = view.accepted_index(view.own_name(shadow.key))
            if view.is_synced and _follows_unset(view, scope, shadow.key, accepted):
                continue
            shadows.append(shadow)
    elif not set(view.scopes).isdisjoint(view.scopes_over(scope)):
        # The worker is offline, or has too many overrides to report, so infer those from the pushes.
        for inferred in infer_shadows(view, scope, keys, view.accepted_index).values():
            shadows += inferred
    return [_describe(view, shadow) for shadow in shadows if shadow.by in view.scopes]


def find_stronger_scopes(view: WorkerView, scope: str, key: str) -> set[str]:
    """Return the scopes over *scope* that give the worker any value at a key."""
    return {origin.scope for origin in view.origins(view.own_name(key))}.intersection(view.scopes_over(scope))


def find_kept_entries(view: WorkerView, scope: str, key: str) -> list[Assignment]:
    """Return the entries that the scopes over *scope* set below a key for which *scope* has no value.

    Empty unless each of them is a single value that was pushed by itself.
    """
    if view.own_name(key) != key:
        return []
    accepted = view.accepted_index(key)
    if accepted.in_scopes(scope).value_at(key) is not UNSET:
        return []

    stronger = accepted.in_scopes(*view.scopes_over(scope)).around(key)
    entries = set()
    for assignment in without_removed(effective(stronger)):
        if not overlap(assignment.key, key):
            continue
        is_whole_value = assignment.key in keys_above(key)
        if is_whole_value or isinstance(assignment.value, dict) or assignment.is_secret:
            return []
        entries.add((assignment.push, assignment.key))
    return [origin for origin in view.origins(key) if (origin.push, origin.key) in entries]


def predict_overridden(view: WorkerView, scope: str, values: Mapping[str, Any]) -> set[str]:
    """Return the keys of the *values* that another scope would override if they were pushed to *scope*."""
    keys_by_field: dict[str, list[str]] = {}
    # Sort, so that an object such as `audio` is applied before a key inside it, such as `audio.gain`.
    for key in sorted(values, key=view.own_name):
        keys_by_field.setdefault(top_level_field(view.own_name(key)), []).append(key)
    overridden = set[str]()
    for field, keys in keys_by_field.items():
        overridden.update(_predict_shadows(view, scope, field, {key: values[key] for key in keys}))
    return overridden


def _predict_shadows(view: WorkerView, scope: str, field: str, values: Mapping[str, Any]) -> dict[str, list[Shadow]]:
    stronger = view.accepted_index(field).in_scopes(*view.scopes_over(scope)).assignments
    if not stronger:
        return {}
    planned = []
    for key, value in values.items():
        planned.append(Assignment(scope, view.own_name(key), value, epoch=0, writer_id="", writer="", at=0))
    index = FieldIndex([*planned, *stronger])
    return infer_shadows(view, scope, values, lambda _: index)


def infer_shadows(
    view: WorkerView, scope: str, keys: Iterable[str], index_of: Callable[[str], FieldIndex]
) -> dict[str, list[Shadow]]:
    """Return the *keys* whose value in *scope* another scope overrides, given the index of each key's field."""
    # The overriding assignments, cached by field so that a dict is not merged again for each of its entries.
    by_field: dict[str, dict[str, list[Assignment]]] = {}
    shadows = {}
    for key in keys:
        own_name = view.own_name(key)
        for name in view.class_set.find_class_keys(own_name):
            field = top_level_field(name)
            if field not in by_field:
                by_field[field] = _find_winners(view, scope, field, index_of(own_name).assignments)
            winners = by_field[field].get(name)
            if winners and not _follows_unset(view, scope, key, index_of(own_name)):
                shadows[key] = [Shadow(scope, key, winner.scope, winner.epoch) for winner in winners]
                break
    return shadows


def _find_winners(
    view: WorkerView, scope: str, field: str, assignments: Iterable[Assignment]
) -> dict[str, list[Assignment]]:
    """Return the assignments that override each key that *scope* has in a field."""
    scopes = (scope, *view.scopes_over(scope))
    contested = [it for it in assignments if it.scope in scopes]
    if all(it.scope == scope for it in contested):
        return {}
    winners: dict[str, list[Assignment]] = {}
    for shadowed, winner in shadowed_values(effective(view.under_name_of(field, contested))):
        if shadowed.scope == scope:
            winners.setdefault(shadowed.key, []).append(winner)
    return winners


def _follows_unset(view: WorkerView, scope: str, key: str, index: FieldIndex) -> bool:
    """Return whether *scope* has unset a key, and the scopes over it set none of the entries that this removes."""
    name = view.own_name(key)
    contested = index.in_scopes(scope, *view.scopes_over(scope))
    return len(contested.names) == 1 and unsets_other_entries(scope, name, contested.around(name))


def _describe(view: WorkerView, shadow: Shadow) -> PushObstacle:
    """Return an override, with the value that the worker takes from the overriding scope."""
    name = view.own_name(shadow.key)
    accepted = view.accepted_index(name)
    in_scope = accepted.in_scopes(shadow.by).around(name)
    # Start from the push that the worker reports as overriding.
    changes = [it for it in in_scope if it.epoch == shadow.epoch]
    later_unsets = [it for it in effective(in_scope) if it.epoch > shadow.epoch and it.is_unset]
    # Drop the dict entries that were unset later, such as `quotas.a`. Ignore an unset of all of `quotas`, because
    # the worker reports that the override is still in effect.
    changes += [it for it in later_unsets if it.key not in keys_above(name)]
    for class_key in view.class_set.find_class_keys(name):
        value = look_up(merge(view.under_name_of(class_key, changes)), class_key)
        if value is UNSET:
            continue
        # Omit the dict entries that a scope with still higher precedence sets, such as the worker's instance over
        # its group. The worker does not take those entries from `shadow.by`.
        if isinstance(value, dict):
            stronger = effective(accepted.in_scopes(*view.scopes_over(shadow.by)).assignments)
            value = _without_entries(value, look_up(merge(view.under_name_of(class_key, stronger)), class_key))
        return PushObstacle("override", shadow.key, source=shadow.by, value=value)
    return PushObstacle("override", shadow.key, source=shadow.by)


def uses_values(view: WorkerView, values: Sequence[Assignment]) -> bool:
    """Return whether the worker uses all these values, which belong to one push that is in effect."""
    if not (view.is_online and view.has_received_scope(values[0].scope)) or any(map(view.has_expired, values)):
        return False
    return not explain_push(view, values[0].scope, values[0].epoch, [value.key for value in values])


def _without_entries(value: dict[str, Any], overriding: Any) -> dict[str, Any]:
    """Return a dict without the entries, at any depth, that an *overriding* dict replaces."""
    if not isinstance(overriding, dict):
        return value
    remaining = {}
    for name, entry in value.items():
        if name not in overriding:
            remaining[name] = entry
        elif isinstance(entry, dict) and isinstance(overriding[name], dict):
            remaining[name] = _without_entries(entry, overriding[name])
    return remaining
