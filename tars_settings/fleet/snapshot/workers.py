"""A worker as operators see it: its identity, its scopes and its latest status."""

from collections.abc import Iterable
from functools import cached_property

from msgspec import Struct

from tars_settings.protocol.journal import Journal
from tars_settings.protocol.names import is_name, scopes_above
from tars_settings.protocol.status import PLACEHOLDER_SUFFIX, Status, is_frozen


class Worker(Struct, frozen=True, order=True, dict=True):
    """A process that has joined the fleet, with its latest status."""

    service: str
    process: str
    """The instance name. Additional processes of a service on one host are `<instance>~2`, `~3` and so on."""
    status: Status
    is_silent: bool = False
    """Whether the worker counts as offline only because its status is stale. It may still respond."""

    @property
    def name(self) -> str:
        """The service and process name, such as `stt-worker@pi-3`."""
        return f"{self.service}@{self.process}"

    @property
    def is_online(self) -> bool:
        """Whether the worker is connected to the broker."""
        return self.status.state != "offline"

    @property
    def instance(self) -> str:
        """The name that all processes of the service on the worker's host share."""
        return "~".join(self.process.split("~")[: 2 if is_pod(self) else 1])

    @cached_property
    def scopes(self) -> tuple[str, ...]:
        """The scopes that apply to this worker, in ascending precedence."""
        return scopes_above(self.name.partition("~")[0], filter(is_name, self.status.groups))

    @property
    def group_scopes(self) -> tuple[str, ...]:
        """The scopes of the worker's groups, such as `stt-worker@berlin`."""
        return self.scopes[2:-1]

    def scopes_over(self, scope: str) -> tuple[str, ...]:
        """Return the worker's scopes that take precedence over *scope*, which must be one of its scopes."""
        return self.scopes[self.scopes.index(scope) + 1 :]

    def belongs_to(self, scope: str) -> bool:
        """Return whether a scope applies to this worker."""
        return scope in self.scopes


def is_pod(worker: Worker) -> bool:
    """Return whether a worker is named `<deployment>~<pod>`."""
    return worker.process.partition("~")[2][:1].isalpha()


def is_placeholder(worker: Worker) -> bool:
    """Return whether a worker stands for a deployment that has no pod online."""
    return worker.process.endswith(PLACEHOLDER_SUFFIX)


def speaks_for(worker: Worker, scope: str) -> bool:
    """Return whether a worker is the one that a scope names, or part of the deployment that it names."""
    return worker.name == scope or ((is_pod(worker) or is_placeholder(worker)) and worker.scopes[-1] == scope)


def has_reported_exit(worker: Worker) -> bool:
    """Return whether a worker published its offline status itself, so that any problem in it says why it left."""
    is_last_will = not worker.status.at
    return not (worker.is_online or worker.is_silent or is_last_will)


def may_be_running(worker: Worker) -> bool:
    """Return whether a worker may hold values: it is online, is frozen, or has gone without reporting its exit."""
    return is_frozen(worker.status) or not has_reported_exit(worker)


def has_received(worker: Worker, journals: Iterable[Journal]) -> bool:
    """Return whether a worker has applied all the journals, ignoring those that this version cannot interpret."""
    return {journal.id for journal in journals if journal.is_used}.issubset(worker.status.journals)
