"""The "Did you mean" errors for a key or a scope that no worker has. `schema.lookup.suggest` finds similar names."""

from collections.abc import Collection, Iterable, Sequence

from tars_settings.errors import ObjectionError
from tars_settings.fleet.snapshot.workers import Worker
from tars_settings.protocol.names import service_of
from tars_settings.schema.lookup import find_keys, suggest
from tars_settings.schema.model import Schema
from tars_settings.text import list_names

MAX_NAMES = 10
"""The maximum number of services, groups or hosts listed in an error message."""


def unknown_key_error(key: str, service: str, schemas: Sequence[Schema], known_keys: Collection[str]) -> ObjectionError:
    """Return the error for an unknown key. It suggests the key's right spelling, or else a similar key."""
    right_key = find_keys(schemas, [key])[key]
    advice = suggest(key, known_keys) if right_key == key else f" Did you mean {right_key}?"
    return ObjectionError(f"{service} has no setting {key}.{advice}", is_mistake=bool(advice), unknown=key)


def unknown_scope_error(scope: str, services: Sequence[str], workers: Collection[Worker]) -> ObjectionError:
    """Return the error for an unknown scope. It suggests a similar scope, or else lists the choices."""
    known_scopes = list(services)
    for worker in workers:
        known_scopes += worker.scopes
    advice = suggest(scope, known_scopes)
    choices = _list_groups_and_hosts(service_of(scope), workers)  # A command may have read only this service.
    if services and not choices:
        choices = f" Its services are {list_names(services, MAX_NAMES)}."
    message = f"no worker of {scope} has ever joined this fleet.{advice or choices}"
    return ObjectionError(message, is_mistake=bool(advice), unknown=scope)


def _list_groups_and_hosts(service: str, workers: Iterable[Worker]) -> str:
    groups: set[str] = set()
    hosts: set[str] = set()
    for worker in workers:
        if worker.service == service:
            groups.update(worker.status.groups)
            hosts.add(worker._parsed_name.scope_name)
    text = ""
    for kind, names in (("Groups", groups), ("Hosts", hosts)):
        if names:
            text += f" {kind} of {service}: {list_names(sorted(names), MAX_NAMES)}."
    return text
