"""Whether a validation error at startup may be due to a pushed value that this process has not received."""

from collections.abc import Mapping, Sequence
from typing import Any, get_args

from pydantic import ValidationError
from pydantic_core import ErrorDetails
from pydantic_core.core_schema import ErrorType

from tars_settings.settings.provenance import LocalValues

_SINGLE_VALUE_ERRORS = frozenset(get_args(ErrorType)) - {"value_error", "assertion_error"}
"""The errors of pydantic's own checks. The others come from the application's code, which can read other settings."""


def may_need_pushed_value(error: Exception, local: LocalValues) -> bool:
    """Return whether a pushed value might resolve any part of an error from validating the settings."""
    if not isinstance(error, ValidationError):
        # A validator has raised its own exception, which names no setting. Assume that a pushed value might help.
        return True
    return not all(_is_local_mistake(entry, local) for entry in error.errors())


def _is_local_mistake(entry: ErrorDetails, local: LocalValues) -> bool:
    return entry["type"] in _SINGLE_VALUE_ERRORS and _overrides_fleet(entry["loc"], local)


def _overrides_fleet(location: Sequence[int | str], local: LocalValues) -> bool:
    """Return whether a source that takes precedence over the fleet supplies the whole value at an error's location."""
    value: Any = local.above or {}
    for name in location:
        if name not in value:
            return False
        value = value[name]
        # A local scalar or list replaces a pushed value entirely. Only a local mapping is merged with pushed values.
        if not isinstance(value, Mapping):
            return True
    return False


def note_unasked_broker(error: Exception, reason: str) -> None:
    """Add a note to a validation error, which tracebacks show after its message."""
    error.add_note(f"The value may have been pushed already, but the broker could not be asked: {reason}")


def note_cache_only(error: Exception, model: type) -> None:
    """Add a note to the validation error of a class that was called, and so has read only the local cache."""
    name = model.__name__
    error.add_note(f"{name}() reads only the local cache, which may lack a pushed value: fetch({name}) asks the broker")
