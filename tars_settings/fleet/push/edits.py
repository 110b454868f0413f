"""Converts the strings that a user has edited into the values to push and the keys to unset."""

import json
from collections.abc import Mapping
from contextlib import suppress
from typing import Any

from msgspec import UNSET

from tars_settings.errors import PushError
from tars_settings.fleet.snapshot.diff import is_same
from tars_settings.fleet.snapshot.snapshot import FleetSnapshot
from tars_settings.mask import MASK
from tars_settings.protocol.merge import Assignment, build_origins, look_up, merge, origins_at, put
from tars_settings.protocol.names import names_in, quote_name, service_of
from tars_settings.schema.json_input import find_syntax_error


def parse_edits(
    snapshot: FleetSnapshot, scope: str, texts: Mapping[str, str | None], shown: Mapping[str, Any]
) -> tuple[dict[str, Any], list[str]]:
    """Convert edited strings into the values to push and the keys to unset.

    For a dict, only the changed entries are returned, because the rest may be defaults or belong to other pushes.
    *shown* are the masked values that the user started from. Raises PushError if a string that is meant as JSON is
    invalid, or if an entry cannot be removed, or only by copying a temporary or inherited value into the scope.
    """
    edits = _Edits(snapshot, scope)
    decoded = {key: _decode(shown.get(key), text) for key, text in texts.items()}
    for key, value in snapshot.parse(scope, decoded).items():
        parts = snapshot.schema(scope).find(key)
        if value not in (None, []) and (error := find_syntax_error(parts, shown.get(key), texts[key] or "")):
            raise PushError(f"{key}: {error}")
        edits.add(key, shown.get(key), value)
    return edits.values, edits.unset


class _Edits:
    """Collects the values to push and the keys to unset for the edits of one scope."""

    def __init__(self, snapshot: FleetSnapshot, scope: str) -> None:
        self.values: dict[str, Any] = {}
        self.unset: list[str] = []
        self._scope, self._own = scope, merge(snapshot.assignments(scope))
        self._origins = build_origins(
            it for above in snapshot.scopes_above(scope) for it in snapshot.assignments(above)
        )
        self._inherited = snapshot.inherited(scope)
        self._current: dict[str, Any] = {}
        self._defaults: dict[str, Any] = {}
        for setting in sorted(snapshot.settings(scope), key=lambda it: it.info.key):
            put(self._current, setting.info.key, setting.value)
            put(self._defaults, setting.info.key, setting.info.default)

    def add(self, key: str, before: Any, value: Any) -> None:
        """Add the edit of a key from the masked value *before* to *value*."""
        if not isinstance(before, dict) or not isinstance(value, dict):
            self.values[key] = value
            return
        changed = {name: item for name, item in value.items() if not is_same(before.get(name, UNSET), item)}
        removed = [name for name in before if name not in value]
        if defaults := [name for name in removed if name not in _entries(self._own, key)]:
            self.values[key] = self._without_defaults(key, defaults, removed, changed)
            return
        if not (changed or removed or self._borrowed(key)):
            self.values[key] = value | {name: it for name, it in _entries(self._current, key).items() if name in value}
        self.unset += [_entry_key(key, name) for name in removed]
        for name, item in changed.items():
            entry = _entry_key(key, name)
            is_partial = self._borrowed(entry) or MASK in str(item)  # Neither may be pushed with the rest of the entry.
            self.add(entry, before.get(name) if is_partial else None, item)

    def _borrowed(self, key: str) -> dict[str, Assignment]:
        """Return the temporary and inherited values at or below a key, which an edit must not copy."""
        return {part: it for part, it in origins_at(self._origins, key).items() if it.for_s or it.scope != self._scope}

    def _without_defaults(
        self, key: str, defaults: list[str], removed: list[str], changed: dict[str, Any]
    ) -> dict[str, Any]:
        """Return the whole dict to push, which is the only way to remove the *defaults*. Raises PushError."""
        own, inherited, current = (_entries(tree, key) for tree in (self._own, self._inherited, self._current))
        for name in defaults:
            entry = _entry_key(key, name)
            for origin in self._borrowed(entry).values():
                raise PushError(
                    f"{entry} is inherited from {origin.scope}: remove it there, or override its value here"
                )
            if name not in current:
                raise PushError(f"{entry} is set by the worker itself: remove it from the worker's configuration")
        problem = f"{_entry_key(key, defaults[0])} is a default entry, and removing it pushes the whole dict"
        for part, origin in self._borrowed(key).items():
            names = names_in(part)[len(names_in(key)) :]
            # Workers merge an inherited entry into the pushed dict, so it can usually be omitted.
            if origin.scope != self._scope and not (names and self._needs_copy(key, names[0], changed)):
                continue
            if origin.for_s:
                raise PushError(
                    f"{problem}, but {part} is temporary in {origin.scope}: cancel that value, or wait until it expires"
                )
            raise PushError(
                f"{problem}, but {part} is inherited from {origin.scope}: "
                f"remove the default entry there, or set {part} here first"
            )
        kept = {
            name: it for name, it in current.items() if name not in removed and (name in own or name not in inherited)
        }
        pinned = [name for name in kept if name not in own and name not in changed]
        if pinned and (service := service_of(self._scope)) != self._scope:
            raise PushError(
                f"{problem}, so {self._scope} would miss later pushes of {_entry_key(key, pinned[0])} to {service}: "
                f"remove the entry in {service}, or override its value here"
            )
        for name in (name for name in pinned if MASK in str(kept[name])):
            raise PushError(f"{problem}, but the default of {_entry_key(key, name)} is masked: enter its value too")
        return kept | changed

    def _needs_copy(self, key: str, name: str, changed: Mapping[str, Any]) -> bool:
        """Return whether a whole dict must contain an inherited entry: it is partly set here, or hides a default."""
        if name in changed:
            return isinstance(changed[name], dict)
        return name in _entries(self._own, key) or name in _entries(self._defaults, key)


def _entries(tree: Mapping[str, Any], key: str) -> dict[str, Any]:
    return value if isinstance(value := look_up(tree, key), dict) else {}


def _entry_key(key: str, name: str) -> str:
    return f"{key}.{quote_name(name)}"


def _decode(shown: Any, text: str | None) -> Any:
    """Decode an edited list or dict from JSON, even for an untyped setting. Return any other string unchanged."""
    with suppress(ValueError, RecursionError):
        if text and isinstance(shown, list | dict) and type(value := json.loads(text)) is type(shown):
            return value
    return text
