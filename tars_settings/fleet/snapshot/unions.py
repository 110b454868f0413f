"""What a union holds, where the list of its members' fields would mislead.

Settings list the fields of all members side by side. But a worker drops a pushed field that its member lacks, and
`bool | Tls` may hold no model at all.
"""

from collections.abc import Mapping, Sequence
from typing import Any

from msgspec import UNSET
from msgspec.structs import replace

from tars_settings.fleet.snapshot.schemas import ScopeSchema
from tars_settings.fleet.snapshot.settings import Setting
from tars_settings.fleet.snapshot.snapshot import FleetSnapshot
from tars_settings.fleet.snapshot.workers import Worker
from tars_settings.protocol.merge import look_up
from tars_settings.protocol.names import is_at_or_above, overlap
from tars_settings.protocol.query import InUse
from tars_settings.schema.defaults import find_default, is_in_union
from tars_settings.schema.model import Schema, describe_one


def find_dropping_workers(snapshot: FleetSnapshot, scope: str, key: str) -> list[Worker]:
    """Return the online workers that drop a pushed field at or around a key, because another member has it."""
    dropping: list[Worker] = []
    for view, workers in snapshot.workers_by_view(scope).items():
        unknown = [other for other in view.status.unknown if overlap(key, other) and view.defines(other)]
        if view.is_online and any(is_in_union(view.class_set.classes.schemas, other) for other in unknown):
            dropping += workers
    return dropping


def find_mixed_unions(classes: ScopeSchema, key: str) -> dict[str, Schema]:
    """Return the unions at or below a key that allow both a model and a plain value, as `bool | Tls` does."""
    unions = {}
    for own_key, part in classes.schema.settings():
        has_plain_member = any(option.type not in ("object", "null") for option in part.options)
        if has_plain_member and part.has_fields and is_at_or_above(key, own_key):
            unions[own_key] = part
    return unions


def with_plain_members(
    snapshot: FleetSnapshot, scope: str, key: str, settings: Sequence[Setting], in_use: Mapping[str, InUse]
) -> list[Setting]:
    """Return the *settings* of a key, with each union that holds a plain value in place of its model's fields."""
    settings = list(settings)
    classes = snapshot.classes_of(scope)
    for union, part in find_mixed_unions(classes, key).items():
        fields = [it for it in settings if is_at_or_above(union, it.info.key)]
        pushed = snapshot.values(scope)
        default = find_default(classes.schemas, union, pushed).value
        value = look_up(pushed, union)
        if value is UNSET:
            value = default
        if fields and _holds_plain_value(union, value, fields, in_use):
            info = replace(describe_one(union, part), default=default)
            position = settings.index(fields[0])
            settings = [it for it in settings if it not in fields]
            settings.insert(position, replace(fields[0], info=info, value=value))
    return settings


def _holds_plain_value(union: str, value: Any, fields: Sequence[Setting], in_use: Mapping[str, InUse]) -> bool:
    """Return whether a union holds neither a model nor None. A worker's response counts before the fleet's *value*."""
    if union in in_use:
        # A worker masks a model with a secret as a whole, so that only its fields tell it from a plain value.
        if any(in_use[it.info.key].value is not None for it in fields if it.info.key in in_use):
            return False
        value = in_use[union].value
    return value is not None and not isinstance(value, dict)
