"""Settings and pushes with asterisks in place of secrets, as commands and the page show them."""

from collections.abc import Iterable, Mapping
from typing import Any

from msgspec.structs import replace

from tars_settings.fleet.history.log import PastPush
from tars_settings.fleet.snapshot.settings import Setting
from tars_settings.fleet.snapshot.snapshot import FleetSnapshot
from tars_settings.mask import MASK, mask_value
from tars_settings.protocol.names import KeySet
from tars_settings.protocol.query import InUse


def find_masked(snapshot: FleetSnapshot, scope: str, values: Mapping[str, Any]) -> set[str]:
    """Return the keys whose values do not belong into a file: secrets, and what has a secret in it."""
    masked = snapshot.mask(scope, values)
    return snapshot.secret_keys(scope, values) | {key for key in values if masked[key] != values[key]}


def masked_settings(
    snapshot: FleetSnapshot, scope: str, *keys: str, in_use: Mapping[str, InUse] = {}, reveal: bool = False
) -> list[Setting]:
    """Return the settings of a service, or only those at some keys, with asterisks in place of secrets.

    *in_use* is what a worker uses, also from its own environment: a result of `ask_worker`.
    """
    wanted = KeySet(keys)
    settings = [setting for setting in snapshot.settings(scope) if not keys or wanted.overlaps(setting.info.key)]
    values = {setting.info.key: setting.value for setting in settings}
    defaults = {setting.info.key: setting.info.default for setting in settings}
    # A setting without a value can be secret too: then the page hides what a person types.
    typed = snapshot.mask(scope, {setting.info.key: "x" for setting in settings if "text" in setting.info.type})
    secret = snapshot.secret_keys(scope, values) | {key for key, text in typed.items() if text == MASK}
    if not reveal:
        values, defaults = snapshot.mask(scope, values), snapshot.mask(scope, defaults)
    result = []
    for setting in settings:
        key = setting.info.key
        value, source, used = values[key], "", in_use.get(key)
        if used and used.value != value and not (reveal and MASK in str(used.value)):
            value, source = used.value, used.source
        info = replace(setting.info, default=defaults[key], secret=key in secret or MASK in str(value))
        result.append(replace(setting, value=value, source=source, info=info))
    return result


def masked_history(snapshot: FleetSnapshot, scope: str, reveal: bool = False) -> list[PastPush]:
    """Return the pushes to a scope, the newest first, with asterisks in place of secrets."""
    pushes = snapshot.history(scope)
    return pushes if reveal else mask_pushes(snapshot, scope, pushes)


def mask_pushes(snapshot: FleetSnapshot, scope: str, pushes: Iterable[PastPush]) -> list[PastPush]:
    """Return pushes to a scope with asterisks in place of secrets."""

    def mask(values: Mapping[str, Any], push: PastPush) -> dict[str, Any]:
        return {key: mask_value(value, key in push.secret) for key, value in snapshot.mask(scope, values).items()}

    return [replace(push, values=mask(push.values, push), former=mask(push.former, push)) for push in pushes]
