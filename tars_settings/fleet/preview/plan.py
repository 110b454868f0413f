"""The preview of a push: its differences and its impact, computed from a snapshot that contains the planned push."""

from collections.abc import Iterator, Mapping
from typing import Any

from msgspec import UNSET, Struct
from msgspec.structs import replace

from tars_settings.fleet.history.log import Changes
from tars_settings.fleet.preview.differences import DEFAULT, TEMPORARY, Difference, find_differences, key_of_part
from tars_settings.fleet.preview.impact import Impact, find_impact
from tars_settings.fleet.push.prepare import prepare_delta
from tars_settings.fleet.snapshot.snapshot import FleetSnapshot
from tars_settings.protocol.merge import Assignment, build_origins, look_up, origins_at, overlay, put
from tars_settings.protocol.names import ALL, KeySet, keys_above, quote_name, service_of
from tars_settings.protocol.temporary import CANCEL_TTL_S


class Preview(Struct, frozen=True):
    """What a push would change, and for which workers. Secrets are masked."""

    scope: str
    differences: tuple[Difference, ...]
    """The changes to the scope's effective values, including a value that stays the same but changes its source."""
    unchanged: tuple[str, ...]
    """The keys of the push that have no difference."""
    impact: Impact


def preview_push(
    snapshot: FleetSnapshot, scope: str, changes: Changes, together_with: Mapping[str, Changes] = {}
) -> Preview:
    """Return the preview of a push, without sending a message. Raises PushError if the push cannot be encoded.

    *together_with* are the pushes to other scopes that belong to the same operation.
    """
    pushes = {**together_with, scope: changes}
    related = {other for other in pushes if ALL in (scope, other) or service_of(other) == service_of(scope)}
    planned = [it for other in related for it in _plan(snapshot, other, pushes[other])]
    after = FleetSnapshot(snapshot.pushes.with_planned(planned), snapshot.reports)
    old, new = _ScopeValues(snapshot, scope), _ScopeValues(after, scope)
    names = snapshot.current_names(scope, changes.keys)
    keys = dict.fromkeys(names.get(key, key) for key in changes.keys)
    roots = [key for key in keys if keys.keys().isdisjoint(keys_above(key)[1:])]
    differences = {key: list(_compare(snapshot, scope, key, old, new)) for key in roots}
    return Preview(
        scope,
        tuple(difference for found in differences.values() for difference in found),
        tuple(key for key in roots if not differences[key]),
        find_impact(snapshot, after, scope, [it for it in planned if it.scope == scope]),
    )


def _plan(snapshot: FleetSnapshot, scope: str, changes: Changes) -> list[Assignment]:
    """Return the assignments that workers would read from a push."""
    if not changes.keys:
        return []
    now = snapshot.pushes.now()
    delta = prepare_delta(snapshot, scope, changes, None, now)
    push = Assignment(scope, "", None, snapshot.last_epoch(scope) + 1, "", "", int(now), for_s=delta.for_s)
    push = replace(push, is_ended=delta.for_s == CANCEL_TTL_S)
    return [
        replace(push, key=key, value=delta.values.get(key), is_unset=key not in delta.values)
        for key in delta.essential_keys
    ]


class _ScopeValues:
    """The effective values of a scope, including defaults, and where each comes from."""

    def __init__(self, snapshot: FleetSnapshot, scope: str) -> None:
        self._scope = scope
        report = snapshot.report(service_of(scope))
        self._settings = {setting.info.key: setting for setting in snapshot.settings(scope)}
        self._keys = KeySet(self._settings)
        self._origins = build_origins(a for other in snapshot.scopes_above(scope) for a in snapshot.assignments(other))
        self._unpublished = {key for key, it in self._settings.items() if it.info.differs or report.omits_default(key)}
        known: dict[str, Any] = {}
        for key, setting in sorted(self._settings.items()):
            if setting.assignment or not (setting.required or key in self._unpublished):
                put(known, key, setting.value)
        # Pushed values that fit no setting, such as null in place of a nested model, are changes too.
        self._values = overlay(known, snapshot.values(scope))

    def get(self, key: str) -> Any:
        """Return the value at a key, or UNSET if there is none or the workers do not publish it."""
        return look_up(self._values, key)

    def is_nested_model(self, key: str) -> bool:
        return key not in self._settings and self._keys.has_below(key)

    def source(self, key: str) -> str:
        """Return the source of the value at a key, as in `Difference.old_source`."""
        if self.get(key) is UNSET:
            return DEFAULT if self._unpublished.intersection(keys_above(key)) else ""
        setting = self._settings.get(key)
        origins = origins_at(self._origins, key).values()
        origin = setting.assignment if setting else max(origins, key=lambda it: it.push, default=None)
        if origin is None:
            return DEFAULT
        return origin.scope if origin.scope != self._scope else TEMPORARY if origin.for_s else ""


def _compare(
    snapshot: FleetSnapshot, scope: str, key: str, old: _ScopeValues, new: _ScopeValues
) -> Iterator[Difference]:
    before, after = old.get(key), new.get(key)
    fields: list[Any] = [{} if value is UNSET else value for value in (before, after)]
    if old.is_nested_model(key) and all(isinstance(it, dict) for it in fields) and any(fields):
        for name in fields[0] | fields[1]:  # One secret field would otherwise mask the whole model.
            yield from _compare(snapshot, scope, f"{key}.{quote_name(name)}", old, new)
        return

    def mask(value: Any) -> Any:
        return snapshot.mask(scope, {key: value})[key]

    found = find_differences(key, before, after, mask)
    if not found and old.source(key) != new.source(key) and before is not UNSET:
        found = [Difference(key, key, "changed", old=mask(before), new=mask(after))]
    for difference in found:
        part = key_of_part(difference)
        is_in_list = any(isinstance(step, int) for step in difference.path)
        yield replace(
            difference,
            old_source="" if is_in_list and difference.old is UNSET else old.source(part),
            new_source="" if is_in_list and difference.new is UNSET else new.source(part),
        )
