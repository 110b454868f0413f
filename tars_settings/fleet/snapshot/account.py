"""The account of a setting: which scopes override it, who holds each override, and who differs for another reason.

The terminal and the web UI only word these answers. Values are not masked.
"""

from collections import defaultdict
from collections.abc import Collection, Iterator
from functools import cache
from typing import Any, Literal, NamedTuple

from msgspec import UNSET

from tars_settings.fleet.snapshot.snapshot import FleetSnapshot
from tars_settings.protocol.merge import Assignment, sets_value_at
from tars_settings.protocol.names import names_in, top_level_field


class SettingOverride(NamedTuple):
    """The part of an `Override` that concerns one setting. A push of a nested model has a part for each field."""

    assignment: Assignment
    setting_key: str
    key: str
    """The key of the setting, or of the entry in it that is assigned."""
    value: Any
    is_in_effect: bool
    is_rejected: bool
    holders: Collection[str]
    """The names of the online workers that are known to use this value."""


class Deviation(NamedTuple):
    """Workers of one service whose value of a setting depends on their host, or on their version of the class."""

    reason: Literal["local", "undefined", "default"]
    key: str
    service: str
    workers: set[str]
    sources: tuple[str, ...] = ()
    """As in `Outliers`."""
    default: Any = UNSET
    """The default that they use, if it is known and is their whole value."""


def find_setting_overrides(snapshot: FleetSnapshot, scope: str, keys: Collection[str]) -> list[SettingOverride]:
    """Return the last accepted and the last rejected override of each setting or entry, for each overriding scope."""
    keys_by_field = defaultdict[str, list[str]](list)
    for key in keys:
        keys_by_field[top_level_field(key)].append(key)
    find_holders = cache(snapshot.scope_usage(scope).find_holders)

    # A later push replaces an earlier one here. Otherwise, a scope that got all of `audio` and then `audio.gain` would
    # have two values for `audio.gain`.
    latest = {}
    for assignment, is_in_effect, is_rejected in snapshot.list_overrides(scope):
        for setting_key in keys_by_field[top_level_field(assignment.key)]:
            if not sets_value_at(assignment, setting_key):
                continue
            key = max(assignment.key, setting_key, key=len)
            latest[assignment.scope, setting_key, key, is_rejected] = SettingOverride(
                assignment,
                setting_key=setting_key,
                key=key,
                value=_get_value_at(assignment, key),
                is_in_effect=is_in_effect,
                is_rejected=is_rejected,
                holders=find_holders(setting_key).get((assignment.push, key), ()),
            )
    return list(latest.values())


def _get_value_at(assignment: Assignment, key: str) -> Any:
    """Return what an assignment sets at or below its own key. The fields of a model that is null are null too."""
    value = assignment.value
    for name in names_in(key)[len(names_in(assignment.key)) :]:
        if isinstance(value, dict):
            value = value[name]
    return value


def find_deviations(snapshot: FleetSnapshot, scope: str, keys: Collection[str]) -> Iterator[Deviation]:
    """Yield the online workers that set one of these settings locally, lack it, or have another default for it."""
    if not keys:
        return
    usage = snapshot.scope_usage(scope)
    for shown in snapshot.select_settings(scope, keys):
        key = shown.info.key
        if key not in keys:
            continue
        for share in usage.find_shares(key):
            holding = share.holding
            service = holding.view.service
            workers = {worker.name for worker in usage.workers_of(share)}
            if holding.local_source is not None:
                yield Deviation("local", key, service, workers, sources=(holding.local_source,))
            match usage.compare(holding, shown):
                case ("undefined", own_names):
                    yield Deviation("undefined", key, service, workers, sources=own_names)
                case ("default", _):
                    default = UNSET if holding.is_default_unknown else holding.setting.value
                    yield Deviation("default", key, service, workers, default=default)
                # An override may set only some entries of a dict, and the worker takes the rest from its default.
                case ("override", _) if isinstance(shown.info.default, dict):
                    if holding.setting.info.default != shown.info.default:
                        yield Deviation("default", key, service, workers)
