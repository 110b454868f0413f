"""An index of what workers have published: their latest statuses and the schemas of their settings classes."""

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from functools import cached_property
from itertools import accumulate
from operator import attrgetter

from tars_settings.fleet.snapshot.workers import Worker
from tars_settings.protocol.names import ALL, Topics, service_of

MAX_SCHEMAS_BYTES = 1_000_000
"""The total size of the schemas read for one scope. A malicious schema can take seconds to process."""


class WorkerIndex:
    """Workers and their schemas by scope. This data is unsigned, so it is informational only."""

    def __init__(self, topics: Topics, workers: Iterable[Worker], schemas: Mapping[str, bytes]) -> None:
        self._topics = topics
        self._workers = list(workers)
        self._schemas = dict(schemas)
        """The schema messages by topic."""

    @cached_property
    def _by_scope(self) -> Mapping[str, Sequence[Worker]]:
        """The workers of each scope.

        A process that shut down gracefully is omitted while another process of its service is online on that host.
        """
        online = {(worker.service, worker.instance) for worker in self._workers if worker.is_online}
        workers = defaultdict[str, list[Worker]](list)
        for worker in sorted(self._workers, key=attrgetter("service", "process")):
            has_successor = (worker.service, worker.instance) in online and not worker.is_online
            if worker.is_silent or worker.status.problems or not has_successor:
                for scope in worker.scopes:
                    workers[scope].append(worker)
        return workers

    @cached_property
    def _schema_topics(self) -> Mapping[str, list[str]]:
        """The schema topics of each service."""
        topics = defaultdict[str, list[str]](list)
        for topic in sorted(self._schemas):
            topics[self._topics.service(topic)].append(topic)
        return topics

    def workers(self, scope: str = ALL) -> Sequence[Worker]:
        """Return the workers to which the values of a scope apply."""
        return self._by_scope.get(scope, ())

    def schemas(self, scope: str, workers: Iterable[Worker] = ()) -> list[bytes]:
        """Return the schemas that the online *workers* use, or all of the service's schemas if none is online."""
        used = self._used_schemas(workers)
        service = service_of(scope)
        if used:
            topics = sorted(topic for topic in used if topic in self._schemas)
        elif service == ALL:
            topics = sorted(self._schemas)
        else:
            topics = self._schema_topics.get(service, [])
        schemas = [self._schemas[topic] for topic in topics]
        schemas.sort(key=len)  # Smallest first, so that large forged schemas cannot crowd out the real ones.
        sizes = accumulate(map(len, schemas))
        return [schema for schema, size in zip(schemas, sizes, strict=True) if size <= MAX_SCHEMAS_BYTES]

    def schemas_used_by(self, worker: Worker) -> list[bytes]:
        """Return the schemas of a worker's own classes, as far as the broker has them."""
        readable = self.schemas(worker.service, [worker])
        schemas = []
        for hash_ in worker.status.schemas:
            content = self._schemas.get(self._topics.schema(worker.service, hash_))
            if content and content in readable:
                schemas.append(content)
        return schemas

    def unused_schemas(self) -> list[str]:
        """Return the topics of schemas that no online worker uses. Services that are entirely offline are skipped."""
        used = self._used_schemas(self._workers)
        services = set(map(self._topics.service, used))
        return [topic for topic in self._schemas if topic not in used and self._topics.service(topic) in services]

    def _used_schemas(self, workers: Iterable[Worker]) -> set[str]:
        applications = {(worker.service, worker.status.schemas) for worker in workers if worker.is_online}
        topics = set()
        for service, hashes in applications:
            for hash_ in hashes:
                topics.add(self._topics.schema(service, hash_))
        return topics
