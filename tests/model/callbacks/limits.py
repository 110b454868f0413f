"""The deviations that the model excuses. None is a false success. `test_scenarios.py` has a history of each."""

from enum import Enum, auto


class Limit(Enum):
    SUPERSEDED = auto()
    """A push whose value has been replaced shares the failure of a call for another value."""


def find_limit_of_failure(push, host, loader):
    """Return why a push can fail although the call that has raised had none of its values, or None."""
    replaced = push.used[host.name] - push.kept[host.name]
    return Limit.SUPERSEDED if replaced.intersection(loader.keys) else None
