"""The changes that give a scope other values: those of a file, or those that a person has edited."""

import json
from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import Any

import msgspec
from msgspec import UNSET

from tars_settings.fleet.snapshot.snapshot import FleetSnapshot
from tars_settings.protocol.merge import Assignment, find_origins, look_up, merge, origins_at
from tars_settings.protocol.names import KeySet, keys_above, quote_name
from tars_settings.schema.encoding import encode_value


def diff_values(assignments: Iterable[Assignment], wanted: Mapping[str, Any]) -> dict[str, Any]:
    """Return the wanted values that a scope does not have. Temporary ones do not count, because they end by themselves.

    *assignments* are the effective ones of the scope.
    """
    present = merge(assignment for assignment in assignments if not assignment.for_s)
    pushed = {key: encode_value(key, value) for key, value in wanted.items()}
    return {key: value for key, value in wanted.items() if not is_same(look_up(present, key), pushed[key])}


def keys_to_prune(assignments: Iterable[Assignment], wanted: Iterable[str]) -> dict[str, Any]:
    """Return the permanent values of a scope by key, except the wanted ones.

    An object and the parts that were pushed later are one value, unless a part is wanted.
    """
    permanent = [assignment for assignment in assignments if not assignment.for_s]
    present, origins, wanted_keys = merge(permanent), find_origins(permanent), KeySet(wanted)
    keys: dict[str, None] = {}
    for assignment in permanent:
        if not (assignment.is_unset or wanted_keys.overlaps(assignment.key)):
            keys[assignment.key] = None
            continue
        parts = [key for key, origin in origins_at(origins, assignment.key).items() if origin is assignment]
        keys |= dict.fromkeys(key for key in parts if not wanted_keys.overlaps(key))
    return {key: look_up(present, key) for key in keys if keys.keys().isdisjoint(keys_above(key)[1:])}


def is_same(present: Any, value: Any) -> bool:
    """Return whether two JSON values are the same. Python has `1 == True`."""
    encode = msgspec.json.Encoder(order="sorted").encode
    return present is not UNSET and encode(present) == encode(value)


def parse_edits(
    snapshot: FleetSnapshot, scope: str, texts: Mapping[str, str | None], shown: Mapping[str, Any]
) -> tuple[dict[str, Any], list[str]]:
    """Return the values to push for changed texts, and the keys to unset.

    Of a dict, these are only the changed entries: the others can be defaults, or belong to other pushes. *shown* are
    the values that the person edited, with asterisks in place of passwords.
    """
    own, present = merge(snapshot.assignments(scope)), {it.info.key: it.value for it in snapshot.settings(scope)}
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
        # An entry of the default can only be removed with the whole dict.
        is_own = isinstance(pushed, dict) and pushed.keys() >= set(removed.values())
        has_parts = (changed or removed) and (is_own or not removed)
        entries = present.get(key) or {}
        whole = value | {name: entries[name] for name in value if name in same and name in entries}
        values |= changed if has_parts else {key: whole}
        unset += removed if has_parts else ()
    return values, unset


def _decode(shown: Any, text: str | None) -> Any:
    """Return a list or dict if one was shown as JSON, also if the setting takes any value. Else return the text."""
    with suppress(ValueError, RecursionError):
        if text and isinstance(shown, list | dict) and type(value := json.loads(text)) is type(shown):
            return value
    return text
