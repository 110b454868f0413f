"""`FleetSnapshot`: what an operator's computer knows at one moment.

A worker has `live.current`, an object that never changes and that a push replaces. Operators have a view. All answers
of a view belong together. None of them sends anything, waits for the network, or writes a file.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from functools import partial
from itertools import islice
from typing import Any

from msgspec.structs import replace

from tars_settings.errors import ObjectionError
from tars_settings.fleet.history.journals import Journals
from tars_settings.fleet.history.log import Changes, PastPush, is_complete_at, list_assignments, rename
from tars_settings.fleet.history.rollback import RollbackPlanner
from tars_settings.fleet.snapshot.index import WorkerIndex
from tars_settings.fleet.snapshot.schemas import ScopeSchema
from tars_settings.fleet.snapshot.settings import Setting, find_settings
from tars_settings.fleet.snapshot.workers import Note, Worker, describe_problems, find_notes, has_received
from tars_settings.protocol.entries import as_ordinary_keys
from tars_settings.protocol.journal import Delta
from tars_settings.protocol.merge import Assignment, effective, merge
from tars_settings.protocol.names import ALL, KeySet, scopes_above, service_of
from tars_settings.schema.encoding import encode_value
from tars_settings.schema.lookup import find_keys, suggest
from tars_settings.schema.model import Schema, describe_message
from tars_settings.schema.parsing import parse_texts
from tars_settings.text import list_names

MAX_NAMES = 10
"""The number of services that an error lists."""
MAX_REFUSALS = 10_000


class FleetSnapshot:
    """What was pushed is signed. What workers report is not: it helps people, and nothing else depends on it."""

    def __init__(self, pushes: Journals, reports: WorkerIndex) -> None:
        self.pushes = pushes
        self.reports = reports
        self._scope_reports: dict[str, ScopeSchema] = {}
        self._secrets: dict[str, set[str]] = {}

    # Scopes

    def services(self) -> list[str]:
        """Return the names of all services that have workers or values."""
        with_values = filter(self.has_values, self.scopes_over(ALL))
        return sorted({*map(service_of, with_values), *(worker.service for worker in self.workers())})

    def scopes(self, scope: str = ALL) -> list[str]:
        """Return the scopes that had a push and apply to the workers of a scope. The strongest ones come last."""
        store = self.pushes.store
        related = self.scopes_over(scope).union(
            self.scopes_above(scope), *(worker.scopes for worker in self.workers(scope))
        )
        return self.sort_scopes((other for other in store.scopes & related if store.journals(other)), scope)

    def sort_scopes(self, scopes: Iterable[str], scope: str = ALL) -> list[str]:
        """Return scopes in the order in which they apply to the workers of one scope. The strongest ones come last."""
        above = self.scopes_above(scope)
        groups = {group for worker in self.workers(scope) for group in worker.group_scopes}

        def strength(other: str) -> tuple[object, ...]:
            place = above.index(other) if other in above else len(above)
            return place, service_of(other), "@" in other, other not in groups, other

        return sorted(scopes, key=strength)

    def scopes_above(self, scope: str) -> tuple[str, ...]:
        """Return the scopes that apply in this one. For a worker, these include its groups."""
        known = (worker.scopes for worker in self.workers(scope) if worker.scopes[-1] == scope)
        return next(known, scopes_above(scope))

    def scopes_over(self, scope: str) -> set[str]:
        """Return the scopes that had a push and override the values of a scope, for some of its workers."""
        store = self.pushes.store
        by_name = {other for other in store.scopes if scope in (ALL, service_of(other)) and other != scope}
        of_workers = {other for worker in self.workers(scope) for other in worker.scopes_over(scope)}
        return {other for other in by_name | (of_workers & store.scopes) if store.journals(other)}

    def require(self, scope: str, *keys: str) -> None:
        """Raise ObjectionError if no worker knows the scope, or one of these settings that the scope does not set."""
        if not (self.workers(scope) or self.pushes.store.journals(scope) or scope == ALL):
            services = self.services()
            advice = suggest(scope, [*services, *(other for worker in self.workers() for other in worker.scopes)])
            others = f" Its services are {list_names(services, MAX_NAMES)}." if services else ""
            message = f"no worker of {scope} has ever joined this fleet.{advice or others}"
            raise ObjectionError(message, is_mistake=bool(advice))
        own = {assignment.key for assignment in self.pushes.store.assignments([scope])} if keys else ()
        self.report(scope).check_keys(key for key in keys if key not in own)

    def check(self, scope: str, values: Mapping[str, Any], unset: Iterable[str] = ()) -> dict[str, Any]:
        """Return the values in JSON. Raises ObjectionError if they do not fit what workers say about their settings."""
        report, json = self.report(scope), {key: encode_value(key, value) for key, value in values.items()}
        report.check_masks(json)
        report.check_keys(values)
        self.require(scope, *unset)
        report.check_values(values)
        return json

    # Values

    def values(self, scope: str) -> dict[str, Any]:
        """Return what the fleet sets for a scope, as nested objects."""
        return merge(self._assignments(self.scopes_above(scope)))

    def inherited(self, scope: str) -> dict[str, Any]:
        """Return what would apply in a scope if it set nothing itself, as nested objects."""
        return merge(self._assignments(self.scopes_above(scope)[:-1]))

    def settings(self, scope: str) -> list[Setting]:
        """Return all settings of a scope: those of its classes, and others that have a value."""
        service = service_of(scope)
        schemas = {name: self.report(name).schemas for name in (self.services() if service == ALL else [service])}
        in_force = effective(self._assignments(self.scopes_above(scope)))
        return find_settings(service, self.report(service).settings, in_force, schemas)

    def assignments(self, scope: str, *, with_replaced: bool = False) -> list[Assignment]:
        """Return the values that one scope sets, with the pushes that set them. The strongest one comes last.

        A worker that refuses a value uses the one before it. *with_replaced* also returns these.
        """
        assignments = self._assignments([scope])
        return assignments if with_replaced else effective(assignments)

    def _assignments(self, scopes: Collection[str]) -> list[Assignment]:
        """Return all assignments that count. If the workers have renamed a setting, they have its new name."""
        return self.with_current_names(self.pushes.assignments(scopes), [ALL, *scopes][-1])

    def current_names(self, scope: str, keys: Iterable[str]) -> dict[str, str]:
        """Return the current name of each of these keys that the workers of a scope's service have renamed."""
        return self.report(service_of(scope)).find_new_names(keys)

    def with_current_names(self, assignments: Sequence[Assignment], scope: str) -> list[Assignment]:
        """Return assignments in which renamed settings have their current names."""
        return rename(assignments, self.current_names(scope, {assignment.key for assignment in assignments}))

    def has_values(self, scope: str) -> bool:
        """Return whether a scope sets anything now."""
        return not all(assignment.is_unset for assignment in self.assignments(scope))

    def overrides(self, scope: str) -> list[Assignment]:
        """Return the values of other scopes that are stronger than those of a scope, the strongest ones last."""
        stronger = self.sort_scopes(self.scopes_over(scope), scope)
        return [a for other in stronger for a in self.assignments(other) if not a.is_unset]

    # Past pushes

    def last_epoch(self, scope: str) -> int:
        """Return the number of the last push to a scope, for `seen_epoch`. It is 0 if nothing was pushed."""
        return self.pushes.last_epoch(scope)

    def history(self, scope: str) -> list[PastPush]:
        """Return the pushes of a year to a scope, as far as this computer has seen them, the newest first."""
        return self.pushes.history(scope, self.current_names(scope, self.pushes.history_keys(scope)))

    def history_gaps(self, scope: str) -> list[str]:
        """Return which pushes to a scope this computer has not seen."""
        return self.pushes.history_gaps(scope)

    def plan_rollback(self, scope: str, epoch: int | None = None, to: int | None = None) -> Changes:
        """Return what `Fleet.roll_back` would push. Raises PushError if there is nothing to take back."""
        store = self.pushes.store
        past = self.pushes.past_journals(scope, store)
        assignments = as_ordinary_keys(list_assignments(store, scope, past))
        aliases = self.report(service_of(scope)).find_aliases({assignment.key for assignment in assignments})
        is_complete = partial(is_complete_at, store, scope, past)
        history, now = self.pushes.history(scope), self.pushes.now()
        return RollbackPlanner(scope, history, assignments, aliases, is_complete, now).plan(epoch, to)

    # Workers, and what they say

    def workers(self, service: str = ALL) -> list[Worker]:
        """Return the workers of a service, or of all services."""
        return list(self.reports.workers(service))

    def worker_scopes(self) -> set[str]:
        """Return the scope of each worker that has a report on the broker, such as `stt-worker@kitchen`."""
        return {worker.scopes[-1] for worker in self.workers()}

    def is_up_to_date(self, worker: Worker) -> bool:
        """Return whether a worker has received all pushes that apply to it."""
        store = self.pushes.store
        return has_received(worker, (journal for scope in worker.scopes for journal in store.journals(scope)))

    def notes(self, worker: Worker) -> list[Note]:
        """Return what there is to know about a worker: first its problems, then which pushed values it does not use.

        A worker without problems is fine: it uses the newest values, refuses none of them, and reports no problem. One
        that has ended in order has no problem either. A push has ten seconds to reach all workers.
        """
        report, notes = self.report(worker.service), list(find_notes(worker, self.pushes.store, self.pushes.now()))
        names = {
            note: "the application" if note.key in worker.status.assigned else report.find_variables(worker, note.key)
            for note in notes
            if note.kind == "hidden"
        }
        return [replace(note, variable=names[note]) if names.get(note) else note for note in notes]

    def find_problems(self, worker: Worker) -> list[str]:
        """Return why a worker is not fine, one sentence for each different problem of `notes`."""
        return describe_problems(self.notes(worker))

    def refusals(self, scope: str) -> set[tuple[int, str]]:
        """Return the pushed values of a scope that workers refuse, each as an epoch and a key."""
        refusals = (refusal for worker in self.workers(scope) for refusal in worker.status.refused)
        return set(islice(((other.epoch, other.key) for other in refusals if other.scope == scope), MAX_REFUSALS))

    def is_worth_repeating(self, scope: str, push: Delta) -> bool:
        """Return whether publishing a push again can change a worker.

        Workers retry a rejected value with each new push, and a new push replaces what an application has assigned.
        """
        keys = KeySet(push.keys)
        assigned = (key for worker in self.workers(scope) for key in worker.status.assigned)
        return any(epoch == push.epoch for epoch, _ in self.refusals(scope)) or any(map(keys.overlaps, assigned))

    # Settings, as the workers describe them

    def report(self, scope: str) -> ScopeSchema:
        """Return what the workers of a scope say about its settings."""
        if scope not in self._scope_reports:
            workers = self.workers(scope)
            schemas = self.reports.schemas(scope, workers)
            self._scope_reports[scope] = ScopeSchema(scope, workers, schemas, self._find_secrets)
        return self._scope_reports[scope]

    def _find_secrets(self, service: str) -> set[str]:
        """Return all secret settings of a service: those of a secret type, and those that a push has signed as secret.

        Classes of different releases can differ, and any member of the fleet can invent a schema. So one is enough.
        """
        if service not in self._secrets:
            schemas = self.reports.schemas(service)
            described = {info.key for schema in schemas for info in describe_message(schema) if info.secret}
            self._secrets[service] = described | self.pushes.store.secret_keys(service)
        return self._secrets[service]

    def schema(self, service: str) -> Schema:
        """Return a JSON Schema of all settings of a service, with secrets masked in its defaults."""
        return self.report(service).masked_schema

    def secret_keys(self, service: str, keys: Iterable[str]) -> set[str]:
        """Return the keys to mask, of those given: they are secret, contain a secret, or are unknown."""
        return self.report(service).secret_keys(keys)

    def mask(self, service: str, values: Mapping[str, Any]) -> dict[str, Any]:
        """Return values by key as commands show them, with asterisks in place of secrets and passwords."""
        return self.report(service).mask(values)

    def find_keys(self, scope: str, names: Iterable[str]) -> dict[str, str]:
        """Return the keys of settings that a person named in any usual form, such as `VAD_THRESHOLD`, by these names.

        If no single setting has a name, its key is the name itself.
        """
        return find_keys(self.report(scope).schemas, names)

    def find_ambiguous(self, scope: str, keys: Iterable[str]) -> list[str]:
        """Return which keys are different settings in two classes of one program, as a sentence each."""
        return list(dict.fromkeys(self.report(scope).find_ambiguous(keys)))

    def parse(self, scope: str, texts: Mapping[str, Any]) -> dict[str, Any]:
        """Return the values to push for texts that a person wrote, such as `10m` for a duration.

        A text means what it means in the environment of the workers. Other values are returned as they are.
        """
        return parse_texts(self.report(scope).schemas, texts)
