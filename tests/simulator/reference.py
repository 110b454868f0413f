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
                    result += [
                        Assignment(order, key, key in values, values.get(key), ends_unix_s)
                        for key in sorted(keys, key=path_of)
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
        for position, a in enumerate(in_effect):
            if not any(b.is_above(a) and not b.is_set for b in in_effect[position + 1 :]):
                _apply(tree, a.path, a)
        result = _overlay(result, tree)
    return result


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
