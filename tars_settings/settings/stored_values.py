"""Loading and saving the fleet's values on this host: the local replica, and the last-known-good values."""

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
"""The directory that holds one file per service."""
GROUPS = "@"
"""The suffix of the separate file for group values. In the main file, version 0.1.0 would apply them forever."""


def open_replica(config: FleetConfig, *, sync: bool = True) -> Replica:
    """Open this host's replica of a fleet's messages. All workers on the host share the file."""
    return Replica(config.fleet_dir / "replica.db", sync=sync)


def load_snapshot(settings: S, local: LocalValues, config: FleetConfig, service: str) -> Snapshot[S]:
    """Initialise *settings* with the fleet's values from the local cache."""
    last_known_good = partial(load_last_known_good, config, service)
    return build_snapshot(type(settings), local, load_assignments(config, service), None, last_known_good, settings)


def load_assignments(config: FleetConfig, service: str) -> Sequence[Assignment]:
    """Return the cached assignments that apply to a service. Empty without a fleet key."""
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
    """Add the *known* assignments whose journals are missing from the store.

    Journals go missing when a disk is corrupt or a broker is only partly restored. Values from writers who are no
    longer authorised are dropped.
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
    """Return the assignments of the last valid live settings. Empty without a fleet key.

    They are filtered and ordered by the worker's current scopes, because its groups or their order may have changed.
    """
    if config.fleet_key is None or not os.path.isdir(config.fleet_dir / LAST_KNOWN_GOOD):
        return ()  # Avoids the slow import of diskcache.
    files = open_last_known_good(config, service)
    assignments = [a for name in (service, service + GROUPS) for a in decode_assignments(files.load(name))]
    return [a for scope in config.scopes_of(service) for a in assignments if a.scope == scope]


def open_last_known_good(
    config: FleetConfig, service: str, process_name: str = "", *, sync: bool = True
) -> "LastKnownGood":
    """Open the store of last-known-good assignments. A process that saves must pass a unique *process_name*."""
    from tars_settings.storage.last_known_good import LastKnownGood

    return LastKnownGood(
        config.fleet_dir / LAST_KNOWN_GOOD, config.require_fleet_key().keys_for(service), process_name, sync=sync
    )


def encode_assignments(config: FleetConfig, service: str, assignments: Iterable[Assignment]) -> dict[str, bytes]:
    """Return the content of the last-known-good files for these assignments, by file name."""
    files: dict[str, list[Assignment]] = {service: [], **({service + GROUPS: []} if config.groups else {})}
    own = scopes_above(f"{service}@{config.instance}")
    for assignment in assignments:
        files[service if assignment.scope in own else service + GROUPS].append(assignment)
    return {name: msgspec.json.encode(content) for name, content in files.items()}


def decode_assignments(content: bytes | None) -> tuple[Assignment, ...]:
    """Return saved assignments, omitting temporary ones: this process cannot tell when they expire (rule V3)."""
    assignments = parse_json(content, list[Assignment]) if content else None
    return tuple(assignment for assignment in assignments or () if not assignment.for_s)
