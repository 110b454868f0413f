"""The present values of a service in workers with other settings classes."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import cache

from tars_settings.fleet.snapshot.notes import Note
from tars_settings.fleet.snapshot.snapshot import FleetSnapshot
from tars_settings.fleet.snapshot.workers import Worker
from tars_settings.protocol.names import KeySet
from tars_settings.protocol.status import Refusal, Status
from tars_settings.settings.model import Settings
from tars_settings.settings.provenance import LocalValues
from tars_settings.settings.validation.dry_run import DryRun, dry_run


def rehearse_release(
    snapshot: FleetSnapshot, service: str, classes: Mapping[type[Settings], LocalValues]
) -> tuple[list[Note], set[str]]:
    """Return what there would be to know about each worker, and which required settings only the workers have.

    Notes of the kind `unknown` name values that a worker uses now, and would lose. This changes nothing.
    """
    schema = snapshot.schema(service)

    @cache  # Most workers have the same values.
    def rehearse_all(scopes: tuple[str, ...], hidden: tuple[str, ...]) -> list[DryRun]:
        own = KeySet(hidden)  # A worker does not validate what its environment overrides.
        assignments = [a for scope in scopes for a in snapshot.assignments(scope, with_replaced=True)]
        validated = [assignment for assignment in assignments if not own.overlaps(assignment.key)]
        return [dry_run(model, local, validated) for model, local in classes.items()]

    def find_notes(worker: Worker, results: Sequence[DryRun]) -> Iterator[Note]:
        now = {(refusal.scope, refusal.epoch, refusal.key) for refusal in worker.status.refused}
        for result in results:
            yield from (_to_note(worker, refusal, now) for refusal in result.refused)
            yield from (Note(worker.name, "new", key) for key in result.missing if not schema.find(key))
        unknown = set.intersection(*(set(result.unknown) for result in results))
        # A value for all services can belong to another one.
        yield from (Note(worker.name, "unknown", key) for key in sorted(unknown) if schema.find(key))

    workers = snapshot.workers(service) or [Worker(service, "new", Status("offline"))]
    results = {worker: rehearse_all(worker.scopes, worker.status.hidden) for worker in workers}
    missing = {key for same in results.values() for result in same for key in result.missing if schema.find(key)}
    return [note for worker in workers for note in find_notes(worker, results[worker])], missing


def _to_note(worker: Worker, refusal: Refusal, now: Iterable[tuple[str, int, str]]) -> Note:
    is_old = (refusal.scope, refusal.epoch, refusal.key) in now
    kind = "still refused" if is_old else "refused"
    return Note(worker.name, kind, refusal.key, refusal.message, refusal.scope, refusal.epoch)
