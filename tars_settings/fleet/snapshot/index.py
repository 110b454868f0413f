"""The reports of workers until one moment: their last statuses, and the schemas of their classes."""

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from functools import cached_property
from itertools import accumulate

from tars_settings.fleet.snapshot.workers import Worker
from tars_settings.protocol.names import ALL, Topics, service_of

MAX_SCHEMAS_BYTES = 1_000_000
"""All schemas that a command reads. Reading them can take some seconds if they were made for that."""


class WorkerIndex:
    """Nothing of this is signed: it helps people, and nothing else depends on it."""

    def __init__(self, topics: Topics, workers: Iterable[Worker], schemas: Mapping[str, bytes]) -> None:
        self._topics = topics
        self._workers = list(workers)
        self._schemas = dict(schemas)
        """By their topics."""

    @cached_property
    def _by_scope(self) -> Mapping[str, Sequence[Worker]]:
        """The workers of each scope.

        A process that has ended in order is left out while the service has other processes on its host.
        """
        online = {(worker.service, worker.instance) for worker in self._workers if worker.is_online}
        workers = defaultdict[str, list[Worker]](list)
        for worker in sorted(self._workers):
            has_successor = (worker.service, worker.instance) in online and not worker.is_online
            if worker.is_silent or worker.status.problems or not has_successor:
                for scope in worker.scopes:
                    workers[scope].append(worker)
        return workers

    def workers(self, scope: str = ALL) -> Sequence[Worker]:
        """Return the workers to which the values of a scope apply."""
        return self._by_scope.get(scope, ())

    def schemas(self, scope: str, workers: Iterable[Worker] = ()) -> list[bytes]:
        """Return the schemas that these workers use, or all of the service if no worker is online."""
        used, service = self._used_schemas(workers), service_of(scope)
        schemas = [
            content
            for topic, content in self._schemas.items()
            if topic in used or (not used and service in (ALL, self._topics.service(topic)))
        ]
        schemas.sort(key=len)  # So invented ones that are large cannot take the place of the others.
        sizes = accumulate(map(len, schemas))
        return [schema for schema, size in zip(schemas, sizes, strict=True) if size <= MAX_SCHEMAS_BYTES]

    def unused_schemas(self) -> list[str]:
        """Return the topics of schemas from former releases of services that have workers online."""
        used = self._used_schemas(self._workers)
        services = set(map(self._topics.service, used))
        return [topic for topic in self._schemas if topic not in used and self._topics.service(topic) in services]

    def _used_schemas(self, workers: Iterable[Worker]) -> set[str]:
        online = [worker for worker in workers if worker.is_online]
        return {self._topics.schema(worker.service, hash_) for worker in online for hash_ in worker.status.schemas}
