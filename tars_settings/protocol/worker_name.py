"""The parts of a worker's name (PROTOCOL rules H3 and H10).

================  =====================================================================
`api@pi-3`        the first process of `api` on the host `pi-3`
`api@pi-3~2`      an additional process there
`api@web~x7k`     the first process on the pod `x7k` of the deployment `web`
`api@web~x7k~2`   an additional process there
`api@web~0`       the placeholder, which stands for `web` while it has no pod online
================  =====================================================================
"""

import re
from typing import NamedTuple

from tars_settings.protocol.names import is_name

_NUMBER = re.compile(r"[0-9]{1,20}")
_UNKNOWN_NUMBER = -1


class WorkerName(NamedTuple):
    """A parsed name. `str()` returns it as text."""

    service: str
    deployment: str
    """Empty on a permanent host."""
    host: str
    """Empty in a placeholder."""
    number: int
    """The position among the service's processes on the host, from 1. A placeholder has 0."""

    @staticmethod
    def parse(text: str) -> WorkerName:
        """Parse a name. Never fails, because any member of the fleet can publish a status under any name.

        A name with an unknown suffix counts as an additional process of its host.
        """
        service, _, process = text.partition("@")
        first, *rest = process.split("~")
        if rest == ["0"]:
            return WorkerName.placeholder(service, first)
        if rest and is_name(rest[0]):
            return WorkerName(service, deployment=first, host=rest[0], number=_parse_number(rest[1:]))
        return WorkerName(service, deployment="", host=first, number=_parse_number(rest))

    @staticmethod
    def placeholder(service: str, deployment: str) -> WorkerName:
        """Return the name of a deployment's placeholder."""
        return WorkerName(service, deployment, host="", number=0)

    @property
    def is_pod(self) -> bool:
        """Whether this is a process on a host of a deployment."""
        return bool(self.deployment and self.host)

    @property
    def is_placeholder(self) -> bool:
        """Whether this stands for a whole deployment."""
        return bool(self.deployment) and not self.host

    @property
    def is_additional(self) -> bool:
        """Whether this is a process other than the first of its host."""
        return self.number != 1 and not self.is_placeholder

    @property
    def scope_name(self) -> str:
        """What follows the `@` in `scope`."""
        return self.deployment or self.host

    @property
    def scope(self) -> str:
        """The narrowest scope that applies to the worker."""
        return f"{self.service}@{self.scope_name}"

    @property
    def instance(self) -> str:
        """The part of the name that all processes of one host share, such as `pi-3` or `web~x7k`."""
        if self.is_placeholder:
            return f"{self.deployment}~0"
        return f"{self.deployment}~{self.host}" if self.deployment else self.host

    @property
    def process(self) -> str:
        """The part after the `@`, such as `pi-3~2`. It is the last level of the worker's MQTT topics."""
        return f"{self.instance}~{self.number}" if self.is_additional else self.instance

    def __str__(self) -> str:
        return f"{self.service}@{self.process}"


def _parse_number(suffixes: list[str]) -> int:
    if not suffixes:
        return 1
    text = "~".join(suffixes)
    return int(text) if _NUMBER.fullmatch(text) else _UNKNOWN_NUMBER
