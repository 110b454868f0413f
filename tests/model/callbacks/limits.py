"""The deviations that the model excuses. `test_scenarios.py` has the shortest history of each."""

from enum import Enum, auto

from tests.model.callbacks.application import DEFAULT


class Limit(Enum):
    RETURNED_VALUE = auto()
    """A push stays applied while its value is loaded again after an override, and also if that load fails."""
    FAILED_AGAIN = auto()
    """A failed push becomes applied once the next call has raised too, although that call had the same value."""
    IDLE_CANCELLATION = auto()
    """The rollback of a temporary push is applied if it causes no call, although the remaining value is not loaded."""
    DEFAULT_IN_FIRST_LOAD = auto()
    """A push of the default is applied while the first load of that default runs."""
    SUPERSEDED = auto()
    """A push whose value has been replaced shares the failure of a call for another value."""


def find_limit_of_applied(push, key, host, loader):
    """Return why a push can be applied although a callback has not loaded its value for *key*, or None."""
    value = push.values[host.name][key]
    if key not in push.kept[host.name]:
        return Limit.RETURNED_VALUE
    failures = [call for call in loader.calls if call.raises and call.values[key] == value]
    if len(failures) > 1 and loader.last_ended is failures[-1]:
        return Limit.FAILED_AGAIN
    if push.is_cancellation and key not in push.changed[host.name]:
        return Limit.IDLE_CANCELLATION
    if not loader.loaded and value == loader.calls[0].values[key] == DEFAULT:
        return Limit.DEFAULT_IN_FIRST_LOAD
    return None


def find_limit_of_failure(push, host, loader):
    """Return why a push can fail although the call that has raised had none of its values, or None."""
    replaced = push.used[host.name] - push.kept[host.name]
    return Limit.SUPERSEDED if replaced.intersection(loader.keys) else None
