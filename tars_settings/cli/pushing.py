"""Pushing a change: what it would do, waiting for the workers, and what became of it."""

from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from msgspec.structs import asdict

from tars_settings.cli.display import list_notes
from tars_settings.cli.output import Result, Table, confirm, format_duration, progress
from tars_settings.errors import ObjectionError
from tars_settings.fleet.fleet import Fleet
from tars_settings.fleet.history.log import Changes
from tars_settings.fleet.in_use import ask_worker
from tars_settings.fleet.push.pending import PushResult
from tars_settings.fleet.snapshot.masking import masked_settings
from tars_settings.fleet.snapshot.notes import Note, to_note
from tars_settings.fleet.snapshot.snapshot import FleetSnapshot
from tars_settings.protocol.names import KeySet, overlap
from tars_settings.protocol.temporary import CANCEL_TTL_S


def check(fleet: Fleet, scope: str, changes: Changes, *, force: bool = False, ask: bool = True) -> list[str]:
    """Raise PushError if no worker knows the service or a key, if a value is wrong, or if it cannot be pushed.

    With *force*, return a note on what workers object to. They get the values in any case, so none tries them before.
    With *ask*, some workers try them.
    """
    notes = []
    try:
        fleet.check(scope, changes.values, changes.unset, ask=ask and not force)
    except ObjectionError as error:
        if not force:
            if not error.is_mistake:
                error.add_note("To push it anyway, add --yes.")
            raise
        notes = [str(error)]
    if changes.keys and fleet.config.writer_key:  # People without one can look at what would change.
        fleet.try_signing(scope, **asdict(changes))
    return notes


def preview(fleet: Fleet, scope: str, changes: Changes) -> Result:
    """Return the present and the new value of each key that a push would change."""
    rows = list_changes(fleet, scope, changes)
    return Result({"scope": scope, "changes": rows}, [Table(("KEY", "NOW", "NEW"), to_rows(rows))])


def list_changes(fleet: Fleet, scope: str, changes: Changes) -> list[dict[str, Any]]:
    """Return the same as data for `--json`."""
    snapshot = fleet.snapshot(scope)
    settings = masked_settings(snapshot, scope, *changes.keys, in_use=ask_worker(fleet, scope, changes.keys))
    present, new = {setting.info.key: setting.value for setting in settings}, snapshot.mask(scope, changes.values)
    return [
        {
            "key": key,
            "present": present.get(key, {other: value for other, value in present.items() if overlap(other, key)}),
            "new": new.get(key),
            "is_unset": key not in new,
        }
        for key in changes.keys
    ]


def to_rows(changes: Iterable[Mapping[str, Any]]) -> list[tuple[Any, ...]]:
    """Return the rows of a table: the key, the present value and the new one."""
    return [(c["key"], c["present"], "(unset)" if c["is_unset"] else c["new"]) for c in changes]


def push_and_wait(
    fleet: Fleet, scope: str, changes: Changes, notes: Iterable[str] = (), **options: Any
) -> Iterator[Result]:
    """Push, and yield the result. If workers refuse it, offer a rollback.

    *notes* are results of `check`, and *options* are those of `Fleet.push`.
    """
    latest: PushResult | None = None

    def on_progress(result: PushResult) -> None:
        nonlocal latest
        latest = result
        show_progress(f"Push {result.epoch}: waiting for {len(result.waiting)} workers. Ctrl-C stops waiting.")

    try:
        with progress() as show_progress:
            result = fleet.push(scope, force=True, on_progress=on_progress, **(asdict(changes) | options))
    except KeyboardInterrupt:
        if latest is None or fleet.last_epoch(scope) < latest.epoch:
            raise  # before it was published
        yield report(latest, f"Stopped waiting. Push {latest.epoch} to {scope} IS published and stays in force.")
        return
    notes = [*notes, *fleet.find_ambiguous(scope, changes.values), *fleet.problems]
    if changes.for_s > CANCEL_TTL_S and not result.is_unchanged:
        time = format_duration(changes.for_s)
        notes.append(
            f"The values end in {time}. To keep them, push them without --for."
            if changes.values
            else f"The former values return in {time}. To keep them removed, type this without --for."
        )
    yield report(result, *notes, others=find_own_values(fleet.snapshot(), result, changes))
    if (result.refused or result.left) and not result.is_final and confirm(f"Take push {result.epoch} back?"):
        yield report(fleet.roll_back(scope, result.epoch))


def find_own_values(snapshot: FleetSnapshot, result: PushResult, changes: Changes) -> Iterator[Note]:
    """Yield which groups and workers have a value of their own, if no worker in the result shows it."""
    pushed, names = KeySet(changes.keys), {answer.worker for answer in result.stronger}
    shown = {scope for worker in snapshot.workers(result.scope) if worker.name in names for scope in worker.scopes}
    for value in snapshot.overrides(result.scope):
        is_same = value.key in changes.values and changes.values[value.key] == value.value
        if pushed.overlaps(value.key) and not is_same and value.scope not in shown:
            yield to_note(value)


def report(result: PushResult, *notes: str, others: Iterable[Note] = ()) -> Result:
    """Return which workers use a push, and why the others do not. *others* are notes that the result does not have."""
    advice = list(result.warnings)
    if not result.online:
        advice.append("If workers are running, type `tars-settings doctor` to find out why they do not report.")
    if not (result.is_ok or result.replaced or result.is_final):
        advice.append(f"To take the push back: tars-settings rollback {result.scope} {result.epoch}")
    text: list[str | Table] = [
        f"Nothing to push: {result.scope} has these values from push {result.epoch}, and {result.summary}."
        if result.is_unchanged
        else f"Push {result.epoch} to {result.scope}: {result.summary}.",
        list_notes("ANSWER", [*result.notes, *others]),
    ]
    return Result(result.to_dict(), text, list(dict.fromkeys((*notes, *advice))), exit_code=0 if result.is_ok else 1)
