"""The preview of a push: its differences and its impact, computed from a snapshot that contains the planned push."""

from collections.abc import Iterator, Mapping

from msgspec import Struct
from msgspec.structs import replace

from tars_settings.fleet.changes import Changes
from tars_settings.fleet.display.differences import DEFAULT, Difference, find_differences, key_of_part
from tars_settings.fleet.preview.impact import Impact, find_impact
from tars_settings.fleet.preview.values import Outcome
from tars_settings.fleet.push.prepare import prepare_delta
from tars_settings.fleet.snapshot.snapshot import FleetSnapshot, application_of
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
    keys = dict.fromkeys(map(application_of(snapshot, scope).own_name, changes.keys))
    roots = [key for key in keys if keys.keys().isdisjoint(keys_above(key)[1:])]
    outcome = Outcome(snapshot, after, scope, roots)
    differences = {key: [*found, *_pinned_defaults(outcome, key)] for key, found in outcome.differences.items()}
    return Preview(
        scope,
        tuple(difference for found in differences.values() for difference in found),
        tuple(key for key in roots if not differences[key]),
        find_impact(outcome, [it for it in planned if it.scope == scope]),
    )


def _pinned_defaults(outcome: Outcome, key: str) -> Iterator[Difference]:
    """Yield the entries of a dict that keep their value, but no longer follow the default."""
    before, scope, found = outcome.before, outcome.scope, outcome.differences[key]
    if not any(difference.path for difference in found):
        return
    old, new = outcome.old, outcome.new
    if not isinstance(value := new.get(key), dict):
        return
    changed, schemas = KeySet(map(key_of_part, found)), before.report(service_of(scope)).find(key)
    for entry in find_differences(key, {}, value, lambda it: outcome.mask(key, it), schemas):
        part = key_of_part(entry)
        if not changed.overlaps(part) and old.source(part) == DEFAULT != (source := new.source(part)):
            yield Difference(
                key, entry.label, "changed", entry.path, entry.new, entry.new, old_source=DEFAULT, new_source=source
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
