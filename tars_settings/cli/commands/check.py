"""`check`: a pre-deployment check of new settings classes against the fleet's current values."""

import os
import sys
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import cache
from importlib import import_module
from typing import Any

import tars_settings
from tars_settings.cli.command import argument, command
from tars_settings.cli.display import notes_table
from tars_settings.cli.output import EXIT_DIFFERENT, Result
from tars_settings.cli.usage import UsageError
from tars_settings.fleet.fleet import Fleet, require_snapshot
from tars_settings.fleet.snapshot.notes import Note
from tars_settings.fleet.snapshot.snapshot import FleetSnapshot
from tars_settings.fleet.snapshot.workers import Worker
from tars_settings.protocol.names import KeySet
from tars_settings.protocol.status import Refusal, Status
from tars_settings.settings.model import Settings, read_local_values, service_name
from tars_settings.settings.provenance import LocalValues
from tars_settings.settings.validation.dry_run import DryRun, dry_run


@command(
    "check",
    details="Exit with 1 if a worker would reject a value or fail to start, and with 4 if it would only lose a value.",
    example="tars-settings check app.config:SttSettings",
)
@argument(
    "classes",
    metavar="MODULE:CLASS",
    nargs=-1,
    required=True,
    help="The settings classes to check, such as app.config:Stt.",
)
def check(classes: Sequence[str]) -> Iterator[Result]:
    """Yield, for each service, what its workers would reject or lose with these classes."""
    services = defaultdict[str, dict[type[Settings], LocalValues]](dict)
    with _without_fleet():
        for path in classes:
            model = _load(path)
            services[service_name(model)][model] = read_local_values(model)
    with tars_settings.Fleet() as fleet:
        for service, models in services.items():
            yield _check_service(fleet, service, models)


def _check_service(fleet: Fleet, service: str, models: dict[type[Settings], LocalValues]) -> Result:
    scopes = {scope for worker in require_snapshot(fleet, service).workers(service) for scope in worker.scopes}
    notes, missing = simulate_release(fleet.snapshot(*scopes), service, models)
    problems = [note for note in notes if note.is_problem]
    lost = [note for note in notes if note.kind == "unknown"]
    old = [note for note in notes if note.kind == "still refused"]
    names = ", ".join(sorted(missing))
    return Result(
        {
            "service": service,
            "problems": _describe(problems),
            "lost": _describe(lost),
            "old_problems": _describe(old),
            "not_set": sorted(missing),
        },
        [
            notes_table("PROBLEM", problems),
            notes_table("LOST VALUE", lost),
            notes_table("OLD PROBLEM", old),
            *([] if problems or lost else [f"This release accepts the values of {service}."]),
        ],
        [f"Set {names} here too: model validators do not run while a value is missing."] if missing else [],
        exit_code=1 if problems else EXIT_DIFFERENT if lost else 0,
    )


def simulate_release(
    snapshot: FleetSnapshot, service: str, classes: Mapping[type[Settings], LocalValues]
) -> tuple[list[Note], set[str]]:
    """Simulate each worker with the given classes, without side effects.

    Returns the notes that the workers would report, and the required settings whose values only the workers have.
    A note of kind `unknown` is a value that a worker uses now and would lose.
    """
    schema = snapshot.schema(service)

    @cache  # Most workers share the same scopes and overrides.
    def dry_run_all(scopes: tuple[str, ...], hidden: tuple[str, ...]) -> list[DryRun]:
        overridden = KeySet(hidden)  # A worker does not validate what its environment overrides.
        assignments = [a for scope in scopes for a in snapshot.assignments(scope, with_replaced=True)]
        validated = [assignment for assignment in assignments if not overridden.overlaps(assignment.key)]
        return [dry_run(model, local, validated) for model, local in classes.items()]

    def worker_notes(worker: Worker, results: Sequence[DryRun]) -> Iterator[Note]:
        now = {(refusal.scope, refusal.epoch, refusal.key) for refusal in worker.status.refused}
        for result in results:
            yield from (_to_note(worker, refusal, now) for refusal in result.refused)
            yield from (Note(worker.name, "new", key) for key in result.missing if not schema.find(key))
        unknown = set.intersection(*(set(result.unknown) for result in results))
        # A value in `_all` may be meant for another service.
        yield from (Note(worker.name, "unknown", key) for key in sorted(unknown) if schema.find(key))

    workers = snapshot.workers(service) or [Worker(service, "new", Status("offline"))]
    results = {worker: dry_run_all(worker.scopes, worker.status.hidden) for worker in workers}
    missing = {key for same in results.values() for result in same for key in result.missing if schema.find(key)}
    return [note for worker in workers for note in worker_notes(worker, results[worker])], missing


def _to_note(worker: Worker, refusal: Refusal, now: Iterable[tuple[str, int, str]]) -> Note:
    is_old = (refusal.scope, refusal.epoch, refusal.key) in now
    kind = "still refused" if is_old else "refused"
    return Note(worker.name, kind, refusal.key, refusal.message, refusal.scope, refusal.epoch)


def _describe(notes: Iterable[Note]) -> list[dict[str, str]]:
    return [{"worker": note.worker, "key": note.key, "note": str(note)} for note in notes]


@contextmanager
def _without_fleet() -> Iterator[None]:
    """Hide the broker URL, so that an application that calls `join` on import does not become a worker."""
    name = "TARS_SETTINGS_BROKER"
    previous = {name: os.environ[name]} if name in os.environ else {}
    os.environ[name] = ""
    try:
        yield
    finally:
        del os.environ[name]
        os.environ.update(previous)


def _load(path: str) -> type[Settings]:
    """Import the settings class at a path such as `app.config:Stt`. Raises UsageError."""
    module, _, name = path.partition(":")
    if not (module and name):
        raise UsageError(f"{path} is not a class: expected MODULE:CLASS, such as app.config:Stt")
    sys.path.insert(0, "")
    try:
        model: Any = getattr(import_module(module), name)
    except Exception as error:  # Importing the user's code can raise anything.
        raise UsageError(f"{path} cannot be loaded: {type(error).__name__}: {error}") from None
    if not (isinstance(model, type) and issubclass(model, Settings)):
        raise UsageError(f"{path} is not a tars_settings.Settings class")
    return model
