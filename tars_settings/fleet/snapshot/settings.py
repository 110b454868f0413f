"""A setting as operators see it: what the class of the workers says about it, and the fleet's value."""

from collections.abc import Iterable, Mapping, Sequence
from operator import attrgetter
from typing import Any

from msgspec import UNSET, Struct
from msgspec.structs import replace

from tars_settings.protocol.merge import (
    Assignment,
    effective,
    find_origins,
    find_whole_keys,
    look_up,
    merge,
    origins_at,
    overlay,
    put_own_last,
)
from tars_settings.protocol.names import KeySet, overlap, service_of
from tars_settings.schema.model import Schema, SettingInfo


class Setting(Struct, frozen=True):
    """A setting of a service with its value."""

    info: SettingInfo
    value: Any
    """The fleet's value, or the default in the settings class."""
    assignment: Assignment | None = None
    """The push that set the value. None if it is the default."""
    services: tuple[str, ...] = ()
    """The services that have the setting."""
    source: str = ""
    """Where a worker has the value from, if it does not use the fleet's: see `ask`."""


def find_settings(
    service: str,
    infos: Mapping[str, SettingInfo],
    in_force: Sequence[Assignment],
    schemas: Mapping[str, Iterable[Schema]],
) -> list[Setting]:
    """Return the settings in the classes of a service, and others that have a value.

    *in_force* are the effective assignments of all scopes that apply. *schemas* are those of each service, by name.
    """
    parts = [(key, part) for some in schemas.values() for schema in some for key, part in schema.properties.items()]
    common = {key: part.common for key, part in parts if part.common}
    # Several classes of a program share a name. It is listed only if it has a value.
    without_value = {key for key in common.values() if not any(overlap(a.key, key) for a in in_force if not a.is_unset)}
    known = {key: info for key, info in infos.items() if key.partition(".")[0] not in without_value}
    in_force = _separate_classes(in_force, {key: name for key, name in common.items() if key != name})
    values, origins = merge(in_force), find_origins(in_force)
    known_keys = KeySet(known)
    for assignment in in_force:  # A value for all services applies to those that have the setting.
        is_own = service_of(assignment.scope) == service and not assignment.is_unset
        if is_own and not known_keys.overlaps(assignment.key):
            known[assignment.key] = SettingInfo(assignment.key, "unknown")
    whole_keys = find_whole_keys(effective(in_force))

    def find_value(key: str, default: Any) -> Any:
        value = look_up(values, key)
        if isinstance(value, dict) and isinstance(default, dict) and key not in whole_keys:
            return overlay(default, value)  # Single entries are added to the default.
        return default if value is UNSET else value

    return [
        Setting(
            info,
            find_value(key, info.default),
            max(origins_at(origins, key).values(), key=attrgetter("push"), default=None),
            tuple(name for name in schemas if any(schema.find(key) for schema in schemas[name])),
        )
        for key, info in known.items()
    ]


def _separate_classes(in_force: Sequence[Assignment], common: Mapping[str, str]) -> Sequence[Assignment]:
    """Return the assignments in which a value for several classes is also one of the setting of each class.

    *common* has the shared names of these settings.
    """
    if not common:
        return in_force
    result = []
    for assignment in put_own_last(in_force, common):
        name, dot, rest = assignment.key.partition(".")
        own = [key for key, shared in common.items() if shared == name]
        result += [assignment, *(replace(assignment, key=key + dot + rest) for key in own)]
    return result
