"""Normalising the arguments of the operator API, so that a call does what was meant or raises before it publishes.

A parameter's name decides how it is read, as `_CONVERTERS` lists. A converter passes on whatever it does not recognise,
and the method rejects that.
"""

import inspect
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from datetime import timedelta
from functools import wraps
from numbers import Real
from typing import Any, TypeVar, cast

from tars_settings.errors import PushError
from tars_settings.tracebacks import warn_caller

F = TypeVar("F", bound=Callable[..., Any])
C = TypeVar("C", bound=type)
T = TypeVar("T")


def _to_name(name: object) -> object:
    """Return the value of a string enum's member. Formatting the member would put `Service.APP` into a topic."""
    return str.__str__(name) if isinstance(name, str) else name


def _to_names(names: object) -> object:
    """Return a collection of plain strings. A string is one name, and not one for each letter."""
    if isinstance(names, str):
        return [_to_name(names)] if names else []
    if isinstance(names, Collection) and all(type(name) is str for name in names):
        return names  # A set keeps its fast look-ups.
    if isinstance(names, Iterable):
        return [_to_name(name) for name in names]
    return names


def _to_values(values: object) -> object:
    """Return values by plain keys, with a list for each iterator, because a value is read more than once."""
    if not isinstance(values, Mapping):
        return values
    plain = {}
    for key, value in values.items():
        plain[_to_name(key)] = list(value) if isinstance(value, Iterator) else value
    return plain


_CONVERTERS: dict[str, Callable[[object], object]] = {
    **dict.fromkeys(("scope", "service", "instance", "key", "name"), _to_name),
    **dict.fromkeys(("scopes", "canary", "groups", "keys", "unset", "names"), _to_names),
    **dict.fromkeys(("values", "texts"), _to_values),
}


def normalised(method: F) -> F:
    """Decorate a method, so that it receives its names and values in their plain form."""
    parameters = inspect.signature(method).parameters
    if parameters.keys().isdisjoint(_CONVERTERS):
        return method
    positional = [name for name, it in parameters.items() if it.kind is it.POSITIONAL_OR_KEYWORD]

    @wraps(method)
    def call(*args: Any, **kwargs: Any) -> Any:
        plain_args = list(map(_convert, positional, args))
        plain_args += map(_to_name, args[len(positional) :])  # As in `snapshot(*scopes)`.
        plain_kwargs = {name: _convert(name, argument) for name, argument in kwargs.items()}
        return method(*plain_args, **plain_kwargs)

    return cast("F", call)


def _convert(parameter: str, argument: object) -> object:
    converter = _CONVERTERS.get(parameter)
    return converter(argument) if converter else argument


def methods_normalised(class_: C) -> C:
    """Decorate a class, so that each of its public methods is `normalised`, including those that it inherits."""
    for name, member in inspect.getmembers_static(class_, inspect.isfunction):
        if not name.startswith("_"):
            setattr(class_, name, normalised(member))
    return class_


def parse_timeout(timeout_s: object) -> float:
    """Return a number or a `timedelta` in seconds. Raises PushError for anything else."""
    if isinstance(timeout_s, timedelta):
        return timeout_s.total_seconds()
    if not isinstance(timeout_s, Real):
        raise PushError(f"invalid timeout {timeout_s!r}: expected a number of seconds")
    return float(timeout_s)


def parse_on_progress(on_progress: Callable[[T], object] | None) -> Callable[[T], object]:
    """Return the function to report progress to. Warns if it is async, and raises PushError if it is not callable."""
    if on_progress is None:
        return lambda _: None
    if not callable(on_progress):
        raise PushError(f"on_progress must be a function, not {type(on_progress).__name__!r}")
    if inspect.iscoroutinefunction(on_progress):
        warn_caller("on_progress is async, so it never runs: pass a plain function")
        return lambda _: None
    return on_progress
