"""What happens in one rollout of a model: the hosts, how their loads go, and when their processes start and stop."""

from dataclasses import dataclass
from typing import NamedTuple

OLD, NEW = "old", "new"
ENDLESS_S = 10**6
"""The load outlasts any rollout, and ends only afterwards."""


class Load(NamedTuple):
    duration_s: int
    fails: bool = False


class Restart(NamedTuple):
    """How a callback restarts its process, instead of loading the model."""

    callback_s: int
    exit_after_s: int
    """From the end of the callback. With 0, the process exits while the operator is checking the statuses."""
    down_s: int
    turn_s: int = 0
    """How much longer the callback lasts in a pool's second process, which waits for its turn."""


@dataclass(frozen=True)
class Host:
    name: str
    loads: tuple[Load, ...] = (Load(0),)
    """Its loads of the new model, in the order in which they begin. The last repeats. The old model loads at once."""
    group: str = "west"
    processes: int = 1
    """How many are running before the rollout."""
    deployment: str = ""
    restart: Restart | None = None
    startup_s: int = 0
    """How long a new process takes from its first status to its first load. With 0, that load begins before the status.

    Within a second, the operator looks first. So 2 stands for any moment of the third second.
    """
    has_failed_before: bool = False
    """Whether its callback has failed on an earlier push, with the same error as a failing load."""


class Event(NamedTuple):
    at_s: int
    """From the start of the rollout."""
    action: str
    """`start` adds a process. The oldest one exits cleanly on `stop`, and is offline for a moment on `reconnect`."""
    host: str


@dataclass(frozen=True)
class History:
    """Every fleet also has a host `rest`, which is no canary."""

    hosts: tuple[Host, ...]
    events: tuple[Event, ...] = ()
    bake_s: int = 6

    @property
    def groups(self):
        """In the order of the stages."""
        return list(dict.fromkeys(host.group for host in self.hosts))
