"""How a dict of secrets is shown to an editor: with its names, and a mask for each value.

It is then edited by entry, like any other dict. It stays one mask, or *opaque*, unless every class says that its names
are public, and no name has an embedded password.
"""

from collections.abc import Iterable
from typing import Any

from msgspec.structs import replace

from tars_settings.fleet.snapshot.settings import Setting
from tars_settings.fleet.snapshot.snapshot import FleetSnapshot
from tars_settings.mask import MASK, mask_value


def has_public_names(snapshot: FleetSnapshot, scope: str, key: str) -> bool:
    """Return whether a setting is a dict of secrets in which only the values are secret."""
    if {part.public_names for part in snapshot.scope_schema(scope).find(key)} != {True}:
        return False
    return not any(_has_password_in_name(it.value) for it in snapshot.select_settings(scope, [key]))


def _has_password_in_name(value: Any) -> bool:
    if not isinstance(value, dict):
        return False
    return any(mask_value(name) != name or _has_password_in_name(item) for name, item in value.items())


def mask_entries(value: Any) -> Any:
    """Return a dict with a mask for each value, at any depth."""
    if not isinstance(value, dict):
        return MASK
    return {name: mask_entries(item) for name, item in value.items()}


def show_entry_names(snapshot: FleetSnapshot, scope: str, settings: Iterable[Setting]) -> list[Setting]:
    """Return masked settings, with the pushed entries of each dict of secrets that has public names."""
    return [_with_names(snapshot, scope, setting) for setting in settings]


def _with_names(snapshot: FleetSnapshot, scope: str, setting: Setting) -> Setting:
    key = setting.info.key
    if not setting.info.secret or not has_public_names(snapshot, scope, key):
        return setting
    classes = snapshot.classes_of(scope)
    real = next(it for it in snapshot.select_settings(scope, [key]) if it.info.key == key)
    has_hidden_default = not classes.starts_empty(key)
    if isinstance(real.value, dict):
        return replace(setting, value=mask_entries(real.value), is_partial=real.is_partial and has_hidden_default)
    if real.assignment is None and classes.omits_default(key):
        return replace(setting, value={}, is_partial=has_hidden_default)
    return setting
