"""What a permanent push does to temporary values, and to those beneath them, that its diff does not show."""

from collections.abc import Iterator
from typing import Any

from msgspec import UNSET

from tars_settings.fleet.changes import Changes
from tars_settings.fleet.push.cautions import Caution
from tars_settings.fleet.snapshot import FleetSnapshot, format_line, is_same, mask_secrets, masked_keys
from tars_settings.protocol.merge import (
    Assignment,
    build_origins,
    effective,
    look_up,
    merge,
    origins_at,
    put,
    whole_keys_of,
)
from tars_settings.protocol.names import keys_above, names_in, overlap, quote_name, top_level_field
from tars_settings.schema.model import options_of

_REMEDY = "Roll back the temporary value, wait until it expires, or give this push a TTL too."


def find_temporary_cautions(snapshot: FleetSnapshot, scope: str, changes: Changes) -> tuple[Caution, ...]:
    """Return a loss for each value that builds on a temporary one, and advice on each hidden value that is unset.

    *changes* must hold JSON values.
    """
    if changes.for_s:
        return ()
    applying = snapshot.unexpired_assignments(snapshot.scopes_above(scope))
    temporary_fields = {top_level_field(it.key) for it in applying if it.for_s}
    if not temporary_fields:
        return ()
    names = snapshot.current_names(scope, changes.keys)
    values = {names.get(key, key): value for key, value in changes.values.items()}
    layers = _Layers(snapshot, scope, [it for it in applying if top_level_field(it.key) in temporary_fields])

    cautions = []
    for key, value in values.items():
        for list_key, items in _find_lists(key, value):
            if layers.builds_on_temporary_list(list_key, items):
                # Name the pushed key, because the names below it can be secret.
                text = f"{key} has a temporary value, and this push makes its items permanent."
                cautions.append(Caution(text, _REMEDY))
        if entry := layers.find_incomplete_entry(key, values):
            text = f"{entry} is temporary, and lacks a required field once it expires."
            cautions.append(Caution(text, "Push the whole entry, or give this push a TTL too."))
    for key in changes.unset:
        if shown := layers.describe_hidden_value(names.get(key, key)):
            text = f"{key} has a temporary value. This also removes the permanent value beneath it, {shown}."
            cautions.append(Caution(text))
    return tuple(cautions)


class _Layers:
    """The values of a scope now, and once all temporary values have expired."""

    def __init__(self, snapshot: FleetSnapshot, scope: str, applying: list[Assignment]) -> None:
        self._snapshot, self._scope = snapshot, scope
        self._applying = applying
        self._origins = build_origins(applying)
        self._current = merge(applying)
        self._permanent = merge(it for it in applying if not it.for_s)
        self._whole_keys = whole_keys_of(effective(it for it in applying if not it.for_s))

    def builds_on_temporary_list(self, key: str, items: list[Any]) -> bool:
        """Return whether a list is a temporary one with some changes. The unchanged list is kept on purpose."""
        temporary = look_up(self._current, key)
        if not isinstance(temporary, list) or not self._is_temporary(key) or is_same(temporary, items):
            return False
        # Compare no secret items, because the answer would confirm a guess.
        if masked_keys(self._snapshot, self._scope, {key: temporary}):
            return True
        lasting = self._get_lasting(key)
        lasting = lasting if isinstance(lasting, list) else []
        kept = [item for item in items if item in temporary]
        keeps_addition = any(item not in lasting for item in kept)
        keeps_removal = any(item not in temporary and item not in items for item in lasting)
        # A list of new items alone replaces the value, as a new number would.
        is_replacement = bool(items and temporary) and not kept
        return not is_replacement and (keeps_addition or keeps_removal)

    def find_incomplete_entry(self, key: str, values: dict[str, Any]) -> str | None:
        """Return the temporary dict entry above a key, if the *values* alone lack one of its required fields."""
        schema = self._snapshot.scope_schema(self._scope)
        setting = schema.enclosing_setting(key)
        for entry in keys_above(key)[1:]:
            is_entry = len(names_in(entry)) > len(names_in(setting))
            if not is_entry or not self._is_temporary(entry) or self._get_lasting(entry) is not UNSET:
                continue
            for option in options_of(schema.find(entry)):
                required = [f"{entry}.{quote_name(name)}" for name in option.required]
                if any(not any(overlap(field, pushed) for pushed in values) for field in required):
                    return entry
        return None

    def describe_hidden_value(self, key: str) -> str:
        """Return the masked permanent value of this scope that its temporary value hides, or an empty string."""
        own = effective(it for it in self._applying if it.scope == self._scope)
        beneath = look_up(merge(it for it in own if not it.for_s), key)
        if beneath is UNSET or not any(it.for_s and overlap(it.key, key) for it in own):
            return ""
        is_secret = any(it.is_secret and overlap(it.key, key) for it in own)
        masked = mask_secrets(self._snapshot, self._scope, key, beneath, is_secret=is_secret)
        return format_line(self._snapshot, self._scope, key, masked)

    def _is_temporary(self, key: str) -> bool:
        return any(it.for_s for it in origins_at(self._origins, key).values())

    def _get_lasting(self, key: str) -> Any:
        """Return the permanent value at a key, or else its published default, or else UNSET."""
        pushed = look_up(self._permanent, key)
        setting_key = self._snapshot.scope_schema(self._scope).enclosing_setting(key)
        if pushed is not UNSET or setting_key in self._whole_keys:
            return pushed
        defaults: dict[str, Any] = {}
        for setting in self._snapshot.select_settings(self._scope, [key]):
            put(defaults, setting.info.key, setting.info.default)
        return look_up(defaults, key)


def _find_lists(key: str, value: Any) -> Iterator[tuple[str, list[Any]]]:
    """Yield each list at or below a key."""
    if isinstance(value, list):
        yield key, value
    elif isinstance(value, dict):
        for name, item in value.items():
            yield from _find_lists(f"{key}.{quote_name(name)}", item)
