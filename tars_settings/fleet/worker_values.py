"""Asking running workers for their values, on behalf of a command or a page that also works without a writer key."""

from collections.abc import Iterable, Sequence

from tars_settings.fleet.fleet import Fleet
from tars_settings.fleet.queries import WorkerResponse, accepts_queries, ask_local_inputs
from tars_settings.fleet.snapshot.workers import Worker, speaks_for
from tars_settings.protocol.query import Answer, InUse


def query_worker(fleet: Fleet, scope: str, keys: Iterable[str] = ()) -> WorkerResponse:
    """Query the worker named *scope* for its effective values, if it accepts queries from this operator."""
    named = [worker for worker in fleet.workers(scope) if speaks_for(worker, scope) and accepts_queries(worker)]
    if not fleet.config.writer_key:
        return WorkerResponse({}, is_missing=False, is_permitted=False)
    if not named:
        return WorkerResponse({}, is_missing=False)
    # A worker discloses only the settings that the operator may change. If there are none, the broker's ACL may also
    # drop the query, and the worker would seem not to respond.
    if not fleet.session.has_grant_for(named[0]):
        return WorkerResponse({}, is_missing=False, is_permitted=False)
    # Ask through the fleet and not its session, or the result for a read-only user would show the local strings.
    answer = fleet.ask(named[:1], keys).get(named[0].name)
    if answer is None:
        return WorkerResponse({}, is_missing=True)
    in_use = {setting.key: setting for setting in answer.settings}
    return WorkerResponse(in_use, is_missing=False, startup_reads=answer.startup_reads)


def ask_worker(fleet: Fleet, scope: str, keys: Iterable[str] = ()) -> dict[str, InUse]:
    """Return the values of `query_worker`. Empty if the worker does not respond."""
    return query_worker(fleet, scope, keys).in_use


def ask_for_release(fleet: Fleet, workers: Sequence[Worker], variables: Iterable[str]) -> dict[str, Answer]:
    """Query workers for their local values, and for which of the environment *variables* they have.

    The application's next release would start with those values. The result is empty without an authorised writer key.
    """
    session, signer = fleet.session, fleet.config.writer_key
    session.observer.require_open()
    return ask_local_inputs(session.observer, signer, workers, variables) if signer and session.writer else {}
