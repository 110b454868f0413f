"""Diffs between a scope's current values and a desired state, which comes from a file or from a user's edits."""

import json
from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import Any

import msgspec
from msgspec import UNSET

from tars_settings.fleet.snapshot.snapshot import FleetSnapshot
from tars_settings.protocol.merge import Assignment, build_origins, look_up, merge, origins_at
from tars_settings.protocol.names import KeySet, keys_above, quote_name
from tars_settings.schema.encoding import encode_value


def diff_values(assignments: Iterable[Assignment], wanted: Mapping[str, Any]) -> dict[str, Any]:
    """Return the values in *wanted* that differ from the scope's. Temporary overrides expire, so they are ignored.

    *assignments* are the scope's effective assignments.
    """
    current = merge(assignment for assignment in assignments if not assignment.for_s)
    pushed = {key: encode_value(key, value) for key, value in wanted.items()}
    return {key: value for key, value in wanted.items() if not is_same(look_up(current, key), pushed[key])}


def keys_to_prune(assignments: Iterable[Assignment], wanted: Iterable[str]) -> dict[str, Any]:
    """Return the scope's permanent values whose keys are not in *wanted*.

    An object and the entries later pushed into it count as one value, unless one of its entries is wanted.
    """
    permanent = [assignment for assignment in assignments if not assignment.for_s]
    current, origins, wanted_keys = merge(permanent), build_origins(permanent), KeySet(wanted)
    keys: dict[str, None] = {}
    for assignment in permanent:
        if not (assignment.is_unset or wanted_keys.overlaps(assignment.key)):
            keys[assignment.key] = None
            continue
        parts = [key for key, origin in origins_at(origins, assignment.key).items() if origin is assignment]
        keys |= dict.fromkeys(key for key in parts if not wanted_keys.overlaps(key))
    return {key: look_up(current, key) for key in keys if keys.keys().isdisjoint(keys_above(key)[1:])}


def is_same(current: Any, value: Any) -> bool:
    """Return whether two values are equal as JSON. Unlike `==`, this distinguishes `1` from `True`."""
    encode = msgspec.json.Encoder(order="sorted").encode
    return current is not UNSET and encode(current) == encode(value)


def parse_edits(
    snapshot: FleetSnapshot, scope: str, texts: Mapping[str, str | None], shown: Mapping[str, Any]
) -> tuple[dict[str, Any], list[str]]:
    """Convert edited strings into the values to push and the keys to unset.

    For a dict, only the changed entries are returned, because the rest may be defaults or belong to other pushes.
    *shown* are the masked values that the user started from.
    """
    own, current = merge(snapshot.assignments(scope)), {it.info.key: it.value for it in snapshot.settings(scope)}
    values: dict[str, Any] = {}
    unset: list[str] = []
    for key, value in snapshot.parse(
        scope, {key: _decode(shown.get(key), text) for key, text in texts.items()}
    ).items():
        before, pushed = shown.get(key), look_up(own, key)
        if not isinstance(before, dict) or not isinstance(value, dict):
            values[key] = value
            continue
        same = {name for name, item in value.items() if is_same(before.get(name, UNSET), item)}
        changed = {f"{key}.{quote_name(name)}": item for name, item in value.items() if name not in same}
        removed = {f"{key}.{quote_name(name)}": name for name in before if name not in value}
        # The only way to remove an entry of the default is to push the whole dict.
        is_own = isinstance(pushed, dict) and pushed.keys() >= set(removed.values())
        has_parts = (changed or removed) and (is_own or not removed)
        entries = current.get(key) or {}
        whole = value | {name: entries[name] for name in value if name in same and name in entries}
        values |= changed if has_parts else {key: whole}
        unset += removed if has_parts else ()
    return values, unset


def _decode(shown: Any, text: str | None) -> Any:
    """Decode an edited list or dict from JSON, even for an untyped setting. Return any other string unchanged."""
    with suppress(ValueError, RecursionError):
        if text and isinstance(shown, list | dict) and type(value := json.loads(text)) is type(shown):
            return value
    return text
