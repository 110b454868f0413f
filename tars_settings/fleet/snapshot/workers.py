"""A worker as operators see it: its last report, its problems, and why it does not use a pushed value.

A fact about a worker is a `Note`. Commands, metrics and the page count and group notes, and the tables below have the
sentences. To show a new fact, add its kind to a table, and to `read_report` if it is a field of `Status`.
"""

from collections.abc import Iterable, Iterator
from functools import cached_property

from msgspec import Struct

from tars_settings.protocol.journal import Journal
from tars_settings.protocol.merge import Assignment
from tars_settings.protocol.names import is_name, scopes_above
from tars_settings.protocol.status import Status
from tars_settings.protocol.store import JournalStore

GRACE_PERIOD_S = 10
"""How long a worker may take to receive a push before this is a problem."""

PROBLEMS = {
    "silent": "has not reported for more than 25 minutes, as if it had lost its power, or as if a clock was wrong",
    "refused": "refuses {key}: {message}",
    "reported": "{message}",
    "new": "needs a value for {key}, which is new and has no default",
    "old key": "has an old fleet key: set TARS_SETTINGS_FLEET_KEY to the new one, and restart it",
    "catching up": "is still comparing its values with those on the broker",
    "late": "has not received the newest values yet",
    "left": "was online before the push, and is offline now",
    "restarted": "has restarted",
}
"""Sentences about a worker that needs help, by the kind of the note."""
REMARKS = {
    "hidden": "keeps its own {key}, which {variable} sets{message}",
    "stronger": "keeps {key} = {message}",
    "own value": "has a value of its own for {key}, which stays in force there",
    "own entries": "has entries of its own in {key}: of two with the same name, these apply there",
    "still refused": "refuses {key} also now: {message}",
    "forged": "has received {message} or more forged or damaged messages: find out who can write to the broker",
    "unknown": "has no setting {key}",
    "restart": "uses the new {key} after a restart",
    "waiting": "has not answered yet",
    "offline": "is offline, and gets it later",
}
"""Sentences about a worker that does not use a pushed value, but is fine."""


class Worker(Struct, frozen=True, order=True, dict=True):
    """A process that has joined the fleet, and its last report."""

    service: str
    process: str
    """The instance's name. Further processes of a service on one host are `<instance>~2`, `~3` and so on."""
    status: Status
    is_silent: bool = False
    """Whether the worker seems to be offline only because of its last report's time. Then it may answer."""

    @property
    def name(self) -> str:
        """The service and the process, such as `stt-worker@pi-3`."""
        return f"{self.service}@{self.process}"

    @property
    def is_online(self) -> bool:
        """Whether the worker is connected to the broker."""
        return self.status.state != "offline"

    @property
    def instance(self) -> str:
        """The name that all processes of the service on this host have in common."""
        return self.process.partition("~")[0]

    @cached_property
    def scopes(self) -> tuple[str, ...]:
        """The scopes whose values apply to this worker. Later ones override earlier ones."""
        return scopes_above(f"{self.service}@{self.instance}", filter(is_name, self.status.groups))

    @property
    def group_scopes(self) -> tuple[str, ...]:
        """The scopes of its groups, such as `stt-worker@berlin`."""
        return self.scopes[2:-1]

    def scopes_over(self, scope: str) -> tuple[str, ...]:
        """Return the scopes whose values override those of one of its scopes."""
        return self.scopes[self.scopes.index(scope) + 1 :]

    def belongs_to(self, scope: str) -> bool:
        """Return whether values of a scope apply to this worker."""
        return scope in self.scopes


class Note(Struct, frozen=True):
    """A fact about a worker. `str()` returns the sentence that follows the worker's name."""

    worker: str
    kind: str
    """A key of `PROBLEMS` or `REMARKS`."""
    key: str = ""
    """The setting. If a refusal has none, it belongs to the whole push."""
    message: str = ""
    """The text of an error, or of a problem that the worker reports."""
    scope: str = ""
    """The scope of a refused push."""
    epoch: int = 0
    """The number of a refused push."""
    variable: str = "its environment"
    """What sets a hidden value. Operators know it if the worker has described its settings."""

    @property
    def is_problem(self) -> bool:
        """Whether somebody should do something."""
        return self.kind in PROBLEMS

    def __str__(self) -> str:
        sentence = PROBLEMS.get(self.kind) or REMARKS[self.kind]
        message = f" to {self.message}" if self.kind == "hidden" and self.message else self.message
        return sentence.format(key=self.key or "the whole push", message=message, variable=self.variable)


def to_note(value: Assignment) -> Note:
    """Return the note that a group or a worker has a value of its own, which is stronger than that of its service."""
    return Note(value.scope, "own entries" if isinstance(value.value, dict) else "own value", value.key)


def read_report(worker: Worker) -> Iterator[Note]:
    """Yield what a worker says about itself and about pushed values."""
    name, status = worker.name, worker.status
    if worker.is_silent:
        yield Note(name, "silent")
    yield from (Note(name, "refused", r.key, r.message, r.scope, r.epoch) for r in status.refused)
    yield from (Note(name, "reported", message=text) for text in status.problems)
    for kind in ("hidden", "unknown", "restart"):
        yield from (Note(name, kind, key) for key in getattr(status, kind))
    if status.forged:
        yield Note(name, "forged", message=str(status.forged))


def find_notes(worker: Worker, store: JournalStore, now_unix_s: float) -> Iterator[Note]:
    """Yield everything that is known about a worker, its problems first: see `Fleet.notes`."""
    journals = [journal for scope in worker.scopes for journal in store.journals(scope)]
    late = [journal for journal in journals if not 0 <= now_unix_s - journal.changed_at < GRACE_PERIOD_S]
    report = list(read_report(worker))
    yield from (note for note in report if note.is_problem)
    if worker.is_online and store.cipher.read_key_id not in worker.status.read_keys:
        if not any("FLEET_KEY" in problem for problem in worker.status.problems):  # It says the same.
            yield Note(worker.name, "old key")
    elif worker.status.state == "catching up":
        yield Note(worker.name, "catching up")
    elif worker.is_online and not has_received(worker, late):
        yield Note(worker.name, "late")
    # A push to `_all` can have a setting that only some services have.
    yield from (note for note in report if not note.is_problem and note.kind != "unknown")


def describe_problems(notes: Iterable[Note]) -> list[str]:
    """Return one sentence for each different problem."""
    return list(dict.fromkeys(str(note) for note in notes if note.is_problem))


def has_received(worker: Worker, journals: Iterable[Journal]) -> bool:
    """Return whether a worker uses all of these journals, as far as this release knows what they mean."""
    return {journal.id for journal in journals if journal.is_used}.issubset(worker.status.journals)
