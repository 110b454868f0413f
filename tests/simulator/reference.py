"""A slow and simple way from the messages on a broker to settings. The library must get the same result."""

import hashlib
import json
import math
from collections.abc import Iterator, Mapping
from functools import lru_cache
from typing import Any, NamedTuple
from urllib.parse import unquote

from tars_settings.protocol import crypto
from tars_settings.protocol.crypto import Cipher
from tars_settings.protocol.trust import TrustDocument
from tests.simulator.world import TOPICS

verify = lru_cache(50_000)(crypto.verify)


class Assignment(NamedTuple):
    order: tuple[int, str, str, int]
    key: str
    is_set: bool
    value: Any
    ends_unix_s: float
    places: dict[tuple[str, ...], list[Any]]
    """The `places` of its delta, by path."""

    @property
    def path(self) -> list[str]:
        return path_of(self.key)

    @property
    def is_permanent(self) -> bool:
        return self.ends_unix_s == math.inf

    def is_above(self, other: Assignment) -> bool:
        return other.path[: len(self.path)] == self.path


def path_of(key: str) -> list[str]:
    """Return the names in a key. A marker for older versions has none."""
    if not key.startswith("_entry."):
        return key.split(".")
    _, field, *names = key.split(".")
    if not any(name[0] == "_" for name in names):
        return []
    return [field, *(unquote(name[1:].replace("_", "%")) if name[0] == "_" else name for name in names)]


def text_of(path: list[str]) -> str:
    return ".".join(name.replace(".", "%2E") for name in path)


def is_at_or_above(upper: str, key: str) -> bool:
    return (key + ".").startswith(upper + ".")


def is_granted(grants: tuple[str, ...], scope: str, key: str) -> bool:
    service = scope.split("@")[0]
    return any(
        grant in ("*", scope, service)
        or any(
            grant.startswith(place + ".") and is_at_or_above(grant[len(place) + 1 :], ".".join(path_of(key)))
            for place in (scope, service)
        )
        for grant in grants
    )


def assignments(
    messages: Mapping[str, bytes], cipher: Cipher, fleet_id: str, document: TrustDocument, scope: str
) -> list[Assignment]:
    """Return everything that the listed writers assigned in a scope, oldest first."""
    result = []
    for writer in document.writers if document else ():
        topic = TOPICS.journal(scope, writer.id)
        content = cipher.decrypt(topic, messages.get(topic, b""))
        for body in _signed_bodies(content or b"", fleet_id, writer.key):
            journal_id = hashlib.sha512(body).hexdigest()[:32]
            for position, delta in enumerate(json.loads(body)["deltas"]):
                keys = list(filter(path_of, [*delta.get("set", {}), *delta.get("unset", [])]))
                if all(is_granted(writer.grants, scope, key) for key in keys):
                    order = (delta["epoch"], writer.id, journal_id, position)
                    values, ends_unix_s = delta.get("set", {}), delta["at"] + (delta.get("for_s") or math.inf)
                    places = {tuple(path_of(key)): place for key, place in delta.get("places", {}).items()}
                    result += [
                        Assignment(order, key, key in values, values.get(key), ends_unix_s, places)
                        for key in sorted(keys, key=lambda key: text_of(path_of(key)))
                    ]
    return sorted(result, key=lambda assignment: assignment.order)


def _signed_bodies(content: bytes, fleet_id: str, public_key: str) -> Iterator[bytes]:
    for text in set(content.split(b"\n")):
        try:
            signatures = json.loads(text)["sigs"].values()
        except ValueError, TypeError, KeyError, AttributeError:
            continue
        body = text[text.index(b'"body":') + 7 : -1]
        if text.startswith(b'{"v":2,') and any(verify(public_key, "journal", fleet_id, body, s) for s in signatures):
            yield body


def settings(
    messages: Mapping[str, bytes],
    cipher: Cipher,
    fleet_id: str,
    document: TrustDocument,
    scopes: tuple[str, ...],
    unix_s: float = 1e18,
    reads_places: bool = True,
) -> dict[str, Any]:
    """Return the settings of a worker at a time. Without a time, all temporary values have ended."""
    result: dict[str, Any] = {}
    for scope in scopes:
        present = assignments(messages, cipher, fleet_id, document, scope)
        in_effect = []
        for position, a in enumerate(present):
            later = [b for b in present[position + 1 :] if b.is_permanent or not a.is_permanent]
            if a.ends_unix_s > unix_s and not any(b.is_above(a) for b in later):
                in_effect.append(a)
        tree: dict[str, Any] = {}
        steps = []
        for position, a in enumerate(in_effect):
            if not any(b.is_above(a) and not b.is_set for b in in_effect[position + 1 :]):
                _apply(tree, a.path, a)
                steps.append((a, dict(tree)))
        if reads_places:
            tree = {name: _in_order(value, [name], steps) for name, value in tree.items()}
        result = _overlay(result, tree)
    return result


Steps = list[tuple[Assignment, dict[str, Any]]]
"""Each applied assignment, with the tree after it."""


def _in_order(value: Any, path: list[str], steps: Steps) -> Any:
    if not isinstance(value, dict):
        return value
    places = {name: _place_of([*path, name], steps) for name in value}
    stated_epochs = {epoch for epoch, _, is_stated in places.values() if is_stated}
    positions = {name: (epoch, key if epoch in stated_epochs else "") for name, (epoch, key, _) in places.items()}
    return {name: _in_order(value[name], [*path, name], steps) for name in sorted(value, key=positions.__getitem__)}


def _place_of(path: list[str], steps: Steps) -> tuple[int, str, bool]:
    """Return the epoch and key of an entry's place, and whether a delta states it. In a whole dict, the epoch is -1."""
    place = None
    for a, tree in steps:
        if not _contains(tree, path):
            place = None
        elif a.path[: len(path)] == path:
            place = place or (a.order[0], text_of(a.path[len(path) - 1 :]), False)
            stated = a.places.get(tuple(path))
            if stated and (place[0] != -1 or stated[2]):
                place = stated[0], stated[1], True
        elif path[: len(a.path)] == a.path:
            place = -1, "", False
    assert place
    return place


def _contains(tree: Any, path: list[str]) -> bool:
    return not path or (isinstance(tree, dict) and path[0] in tree and _contains(tree[path[0]], path[1:]))


def _apply(tree: dict[str, Any], path: list[str], assignment: Assignment) -> None:
    name, *rest = path
    if rest and (assignment.is_set or isinstance(tree.get(name), dict)):
        tree[name] = dict(tree[name]) if isinstance(tree.get(name), dict) else {}
        _apply(tree[name], rest, assignment)
    elif not rest and assignment.is_set:
        tree[name] = assignment.value
    elif not rest:
        tree.pop(name, None)


def _overlay(lower: Any, upper: Any) -> Any:
    if not (isinstance(lower, dict) and isinstance(upper, dict)):
        return upper
    return {key: _overlay(lower.get(key), upper[key]) if key in upper else lower[key] for key in {**lower, **upper}}
