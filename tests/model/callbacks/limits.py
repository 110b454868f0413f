"""The deviations that the model excuses. `test_scenarios.py` has the shortest history of each."""

from enum import Enum, auto


class Limit(Enum):
    REMOVAL = auto()
    """An unset, or the rollback of a temporary push, has no values. It shares no later call for those that remain."""
    SUPERSEDED = auto()
    """A push whose value has been replaced shares the failure of a call for another value."""


def find_limit_of_applied(push, host):
    """Return why a push can be applied although a callback has not loaded the values that it leaves, or None."""
    has_changed_since = push.used[host.name] != push.kept[host.name]
    return Limit.REMOVAL if push.is_cancellation or (push.has_unset and has_changed_since) else None


def find_limit_of_failure(push, host, loader):
    """Return why a push can fail although the call that has raised had none of its values, or None."""
    replaced = push.used[host.name] - push.kept[host.name]
    return Limit.SUPERSEDED if replaced.intersection(loader.keys) else None
