"""The values that a worker uses at this moment. Only the worker knows them, so this sends a question."""

from collections.abc import Iterable

from tars_settings.fleet.fleet import Fleet
from tars_settings.protocol.query import InUse


def ask_worker(fleet: Fleet, scope: str, keys: Iterable[str] = ()) -> dict[str, InUse]:
    """Return the values in use on a worker by key, secrets masked. Empty unless it answers this operator."""
    named = [worker for worker in fleet.workers(scope) if worker.name == scope]
    answers = fleet.ask(named, keys) if named and fleet.config.writer_key else {}
    return {setting.key: setting for answer in answers.values() for setting in answer.settings}
