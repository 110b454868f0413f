"""The refusal of a key change or a backup that could lose values, or cut workers off from pushes.

Withdrawing a writer's grants keeps only the values that this host has read, and finishing a rotation of the fleet key
leaves behind the workers that lack the new key. Worker reports are unsigned, so a revocation never depends on them.
"""

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from tars_settings.errors import PushError
from tars_settings.fleet.observer.observer import MAX_NAMES
from tars_settings.fleet.snapshot.health import GRACE_PERIOD_S
from tars_settings.fleet.snapshot.snapshot import FleetSnapshot
from tars_settings.fleet.snapshot.workers import format_forget_command
from tars_settings.protocol.names import ALL, service_of
from tars_settings.protocol.store import JournalStore
from tars_settings.protocol.trust import ALL_GRANTS
from tars_settings.text import list_names


class WorkersAtRiskError(PushError):
    """A key change was refused before it had changed anything, because it could harm these *workers*."""

    def __init__(self, message: str, hint: str = "", workers: Sequence[str] = ()) -> None:
        super().__init__(message, hint, separator=". ")
        self.workers = workers


class OutdatedJournal(NamedTuple):
    """A journal of which a worker may hold a later version than this host has read."""

    worker: str
    scope: str
    writer_id: str


def find_outdated_journals(snapshot: FleetSnapshot) -> list[OutdatedJournal]:
    """Return the journals that a worker's status omits although they are older, while it lists an unknown one.

    An ID does not tell which version is the later one. But a worker that is merely behind has sent its status before
    the push, or acknowledges the push within the grace period. A worker's own offline status lists no journals.
    """
    store, now_s = snapshot.pushes.store, snapshot.pushes.now()
    known = set(store.journal_ids(store.scopes))
    outdated = []
    for worker in snapshot.workers():
        status = worker.status
        # Times prove nothing if the worker's clock is ahead, or if a later key change has re-signed old pushes.
        if known.issuperset(status.journals) or status.at > now_s or status.trust < store.trust.version:
            continue
        pushed_before = min(status.at, now_s - GRACE_PERIOD_S)
        for scope in worker.scopes:
            for journal in store.journals(scope):
                if journal.is_used and journal.id not in status.journals and journal.changed_at < pushed_before:
                    outdated.append(OutdatedJournal(worker.name, scope, journal.writer_id))
    return outdated


def describe_outdated_journals(outdated: Sequence[OutdatedJournal]) -> list[str]:
    """Return one sentence about all these journals, with the ways out, or nothing if there are none."""
    if not outdated:
        return []
    workers, scopes = sorted({it.worker for it in outdated}), sorted({it.scope for it in outdated})
    return [
        f"{list_names(workers, MAX_NAMES)} may hold later values of {list_names(scopes, MAX_NAMES)} than the broker. "
        "To restore them, start those workers with a login that may write, or import a backup. "
        f"To go on without them, stop those workers and run {_list_forget_commands(workers)}"
    ]


def find_workers_ahead(snapshot: FleetSnapshot) -> list[str]:
    """Return the online workers that report every journal that this host has read for them, and another one.

    A worker that lacks a journal is left out, because the unknown one may be an older version of that journal. So is
    an offline worker, whose last report can name the journal of a writer that was removed long ago.
    """
    store = snapshot.pushes.store
    known = set(store.journal_ids(store.scopes))
    names = []
    for worker in snapshot.workers():
        if worker.is_online and not known.issuperset(worker.status.journals) and snapshot.is_up_to_date(worker):
            names.append(worker.name)
    return names


def find_lost_scopes(store: JournalStore, writer_id: str) -> list[str]:
    """Return the scopes in which a manifest lists a writer's journal that this host has not read (PROTOCOL L4)."""
    journals = filter(None, map(store.topics.parse_journal, store.missing_journals()))
    return sorted(journal.scope for journal in journals if journal.writer_id == writer_id)


def under_grants(workers: Iterable[str], grants: Iterable[str]) -> list[str]:
    """Return the names of those *workers* that a push under one of *grants* could have reached."""
    services = {service_of(grant.partition(".")[0]) for grant in grants}
    if ALL_GRANTS in services or ALL in services:
        return list(workers)
    return [name for name in workers if service_of(name) in services]


def require_all_pushes(
    writer_name: str, *, missing: Sequence[str], ahead: Sequence[str], lost_scopes: Sequence[str]
) -> None:
    """Raise WorkersAtRiskError if some workers, or any of *lost_scopes*, may hold a push that this host lacks."""
    workers = list(dict.fromkeys([*missing, *ahead, *lost_scopes]))
    if not workers:
        return
    steps = []
    if missing:
        steps.append(f"Start the workers that are offline. If they are retired, run {_list_forget_commands(missing)}")
    if lost_scopes:
        steps.append(f"Start a worker of {list_names(lost_scopes, MAX_NAMES)}, or import a backup")
    if ahead or lost_scopes:
        steps.append(
            "Try again once the running workers have republished their values. If that does not help, "
            f"`tars-settings keys revoke {writer_name}` removes the key and its values"
        )
    if ahead:
        steps.append(
            f"To keep only the values that the broker has, stop the workers and run {_list_forget_commands(ahead)}"
        )
    raise WorkersAtRiskError(
        f"{list_names(workers, MAX_NAMES)} may hold values of {writer_name} that the broker has not delivered",
        ". ".join([*steps, "To accept the loss, run the command in a terminal"]),
        workers,
    )


def require_new_key(lacking: Sequence[str]) -> None:
    """Raise WorkersAtRiskError if there are workers that have not reported the new fleet key."""
    if lacking:
        raise WorkersAtRiskError(
            f"the rotation is not finished, because {list_names(lacking, MAX_NAMES)} would no longer receive pushes",
            "Restart those workers with the key that `keys rotate read` has printed. "
            f"To go on without them, stop them and run {_list_forget_commands(lacking)}, "
            "or run the command in a terminal",
            lacking,
        )


def _list_forget_commands(workers: Iterable[str]) -> str:
    """Return one command for each service, so that a script can run them as they are."""
    services = sorted(set(map(service_of, workers)))
    commands = [f"`{format_forget_command([service])}`" for service in services]
    return f"{list_names(commands, MAX_NAMES)} on this host"
