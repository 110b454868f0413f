"""Running a settings class's own `__init__` for objects that the library builds.

`Settings.__init__` normally reads the sources and validates them. Here it does one given step instead, so that the
application's code before and after `super().__init__()` runs as it does for `Class()`.
"""

from collections.abc import Callable, Mapping
from typing import Any, NamedTuple

from pydantic import BaseModel

STEP = "__step__"
"""The slot for the function that `Settings.__init__` runs instead of its usual work, given the keyword arguments."""


class Call(NamedTuple):
    """The arguments with which the application called a settings class."""

    args: tuple[Any, ...]
    kwargs: Mapping[str, Any]


class _SuperInitReached(BaseException):
    """Aborts an `__init__` at its call to `super().__init__()`. An `except Exception` there does not catch it."""


def run_init(settings: BaseModel, call: Call, step: Callable[[dict[str, Any]], None]) -> None:
    """Run the `__init__` of a class on a new object, with *step* in place of `Settings.__init__`."""
    object.__setattr__(settings, STEP, step)
    try:
        type(settings).__init__(settings, *call.args, **call.kwargs)
    finally:
        object.__delattr__(settings, STEP)


def capture_arguments(model: type[BaseModel], call: Call | None = None) -> dict[str, Any] | None:
    """Return what a class's `__init__` passes to `super().__init__()`. None if it fails for *call*."""

    def stop(values: dict[str, Any]) -> None:
        raise _SuperInitReached(values)

    try:
        run_init(model.__new__(model), call or Call((), {}), stop)
    except _SuperInitReached as reached:
        return dict(reached.args[0])
    except Exception:
        # The application's `__init__` can raise anything, for example if it needs arguments. Swallow the error, because
        # this library made the call, and the application does not expect it.
        pass
    return None
