"""Keeping the order of a dict's entries in a push, and warning of workers that do not keep it."""

from functools import partial

from msgspec.structs import replace

from tars_settings.fleet.push.cautions import Caution
from tars_settings.fleet.snapshot.desired_state import has_other_order
from tars_settings.fleet.snapshot.schemas import ScopeSchema
from tars_settings.fleet.snapshot.snapshot import FleetSnapshot
from tars_settings.fleet.snapshot.workers import ignores_places
from tars_settings.protocol.entry_order import parse_places, places_above
from tars_settings.protocol.journal import Delta
from tars_settings.protocol.merge import Assignment, merge
from tars_settings.protocol.names import names_in, top_level_field
from tars_settings.protocol.reasons import parse_rollback, restored_epoch
from tars_settings.protocol.writing.entry_places import EntryPlaces


def with_places(snapshot: FleetSnapshot, scope: str, delta: Delta) -> Delta:
    """Return a delta that keeps each entry in its place. A rollback returns entries to the places that they had."""
    if not any("." in key for key in delta.keys):
        return delta
    restored: list[Assignment] = []
    if rollback := parse_rollback(delta.rollback):
        earlier = [it for it in snapshot.pushes.past_assignments(scope) if it.epoch <= restored_epoch(rollback)]
        restored = snapshot.with_current_names(earlier, scope)
    places = EntryPlaces(
        snapshot.assignments(scope, with_replaced=True),
        restored=restored,
        names=snapshot.current_names(scope, delta.keys),
        is_field=partial(_is_field, snapshot.scope_schema(scope)),
    )
    return places.add_to(delta)


def _is_field(schema: ScopeSchema, key: str) -> bool:
    """Return whether a nested key is a field of a model in every class that defines it."""
    name = names_in(key)[-1]
    parents = schema.find(key.rpartition(".")[0])
    for parent in parents:
        if not any(name in option.properties for option in parent.options):
            return False
    return bool(parents)


def find_other_orders(snapshot: FleetSnapshot, scope: str, delta: Delta) -> tuple[Caution, ...]:
    """Return a warning if an online worker would apply the push, but get a dict's entries in another order."""
    if not delta.places:
        return ()
    workers = [worker for worker in snapshot.workers(scope) if worker.is_online and ignores_places(worker)]
    if not workers:
        return ()
    assignments = list(snapshot.pushes.assignments(snapshot.scopes_above(scope)))
    epoch, places = snapshot.last_epoch(scope) + 1, parse_places(delta.places)
    for key in delta.essential_keys:
        pushed = Assignment(scope, key, delta.values.get(key), epoch, writer_id="", writer="", at=0, for_s=delta.for_s)
        assignments.append(replace(pushed, is_unset=key not in delta.values, places=places_above(key, places)))
    wanted = merge(assignments)
    actual = merge(replace(assignment, places=()) for assignment in assignments)
    pushed_fields = sorted(set(map(top_level_field, delta.keys)))
    fields = [field for field in pushed_fields if has_other_order(wanted.get(field), actual.get(field))]
    if not fields:
        return ()
    text = (
        f"Workers before release 0.22, such as {workers[0].name}, get the entries of {', '.join(fields)} in another "
        "order: they move a changed entry to the end. If the order matters, push the whole dict."
    )
    return (Caution(text),)
