"""The refusal of a key change that could lose values, or cut workers off from pushes.

Withdrawing a writer's grants keeps only the values that this host has read, and finishing a rotation of the fleet key
leaves behind the workers that lack the new key. Worker reports are unsigned, so a revocation never depends on them.
"""

from collections.abc import Iterable, Sequence

from tars_settings.errors import PushError
from tars_settings.fleet.observer.observer import MAX_NAMES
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
