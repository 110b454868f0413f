"""The values of a fleet that are stored on this host."""

import os
from collections.abc import Iterable, Sequence
from functools import partial
from typing import TYPE_CHECKING

import msgspec

from tars_settings.config import FleetConfig
from tars_settings.protocol.lines import parse_json
from tars_settings.protocol.merge import Assignment
from tars_settings.protocol.names import Topics, scopes_above
from tars_settings.protocol.store import JournalStore
from tars_settings.settings.provenance import LocalValues
from tars_settings.settings.validation.attempt import S
from tars_settings.settings.validation.snapshot import Snapshot, build_snapshot
from tars_settings.storage.replica import Replica

if TYPE_CHECKING:
    from tars_settings.storage.last_known_good import LastKnownGood

LAST_KNOWN_GOOD = "last-known-good"
"""The directory with a file for each service."""
GROUPS = "@"
"""The end of the name of another file for the values of groups. Release 0.1.0 would use them for ever."""


def open_replica(config: FleetConfig, *, sync: bool = True) -> Replica:
    """Return the messages of a fleet that this host has stored. All of its workers share the file."""
    return Replica(config.fleet_dir / "replica.db", sync=sync)


def load_snapshot(settings: S, local: LocalValues, config: FleetConfig, service: str) -> Snapshot[S]:
    """Initialise *settings* with the values of its fleet that are stored on this host."""
    last_known_good = partial(load_last_known_good, config, service)
    return build_snapshot(type(settings), local, load_assignments(config, service), None, last_known_good, settings)


def load_assignments(config: FleetConfig, service: str) -> Sequence[Assignment]:
    """Return the stored assignments that count for a service. Without a fleet key, nothing can be read."""
    if config.fleet_key is None:
        return ()
    scopes = config.scopes_of(service)
    store = JournalStore(config.fleet_key, Topics(config.prefix), scopes)
    store.load(open_replica(config).load())
    if store.has_gaps:
        return fill_gaps(store.assignments(scopes), store, scopes, load_last_known_good(config, service))
    return store.assignments(scopes)


def fill_gaps(
    assignments: Sequence[Assignment], store: JournalStore, scopes: Sequence[str], known: Iterable[Assignment]
) -> Sequence[Assignment]:
    """Add the *known* assignments from journals that the store does not have.

    A disk can be damaged, and a broker can be restored in part. The values of removed writers do not remain.
    """
    journals = {(scope, journal.writer_id) for scope in scopes for journal in store.journals(scope)}
    writers = store.trust.writers
    missing = [
        assignment
        for assignment in known
        if (assignment.scope, assignment.writer_id) not in journals
        if (writer := writers.get(assignment.writer_id)) and writer.may_set(assignment.scope, assignment.key)
    ]
    if not missing:
        return assignments
    return sorted([*missing, *assignments], key=lambda a: (scopes.index(a.scope), a.epoch, a.writer_id))


def load_last_known_good(config: FleetConfig, service: str) -> Sequence[Assignment]:
    """Return the assignments of the last live settings that were valid. Without a fleet key, nothing can be read.

    The worker may have left some groups since then, or named them in another order.
    """
    if config.fleet_key is None or not os.path.isdir(config.fleet_dir / LAST_KNOWN_GOOD):
        return ()  # This is faster than importing diskcache.
    files = open_last_known_good(config, service)
    assignments = [a for name in (service, service + GROUPS) for a in decode_assignments(files.load(name))]
    return [a for scope in config.scopes_of(service) for a in assignments if a.scope == scope]


def open_last_known_good(
    config: FleetConfig, service: str, process_name: str = "", *, sync: bool = True
) -> "LastKnownGood":
    """Return the store for the assignments of valid live settings. A process that saves needs a name of its own."""
    from tars_settings.storage.last_known_good import LastKnownGood

    assert config.fleet_key
    return LastKnownGood(
        config.fleet_dir / LAST_KNOWN_GOOD, config.fleet_key.keys_for(service), process_name, sync=sync
    )


def encode_assignments(config: FleetConfig, service: str, assignments: Iterable[Assignment]) -> dict[str, bytes]:
    """Return assignments as they are saved as last known good, by the name of the file."""
    files: dict[str, list[Assignment]] = {service: [], **({service + GROUPS: []} if config.groups else {})}
    own = scopes_above(f"{service}@{config.instance}")
    for assignment in assignments:
        files[service if assignment.scope in own else service + GROUPS].append(assignment)
    return {name: msgspec.json.encode(content) for name, content in files.items()}


def decode_assignments(content: bytes | None) -> tuple[Assignment, ...]:
    """Return saved assignments without temporary ones: this process could not know when they end (PROTOCOL rule V3)."""
    assignments = parse_json(content, list[Assignment]) if content else None
    return tuple(assignment for assignment in assignments or () if not assignment.for_s)
