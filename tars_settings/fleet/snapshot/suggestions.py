"""The "Did you mean" errors for a key or a scope that no worker has. `schema.lookup.suggest` finds similar names."""

from collections.abc import Collection, Iterable, Sequence

from tars_settings.errors import ObjectionError
from tars_settings.fleet.snapshot.workers import Worker
from tars_settings.schema.lookup import find_keys, suggest
from tars_settings.schema.model import Schema
from tars_settings.text import list_names

MAX_NAMES = 10
"""The maximum number of services listed in an error message."""


def unknown_key_error(key: str, service: str, schemas: Sequence[Schema], known_keys: Collection[str]) -> ObjectionError:
    """Return the error for an unknown key. It suggests the key's right spelling, or else a similar key."""
    right_key = find_keys(schemas, [key])[key]
    advice = suggest(key, known_keys) if right_key == key else f" Did you mean {right_key}?"
    return ObjectionError(f"{service} has no setting {key}.{advice}", is_mistake=bool(advice), unknown=key)


def unknown_scope_error(scope: str, services: Sequence[str], workers: Iterable[Worker]) -> ObjectionError:
    """Return the error for an unknown scope. It suggests a similar scope, or else lists the services."""
    known_scopes = list(services)
    for worker in workers:
        known_scopes += worker.scopes
    advice = suggest(scope, known_scopes)
    others = f" Its services are {list_names(services, MAX_NAMES)}." if services else ""
    message = f"no worker of {scope} has ever joined this fleet.{advice or others}"
    return ObjectionError(message, is_mistake=bool(advice), unknown=scope)
