"""The settings that an application may have read before its handle started, so that a callback gets what it has missed.

A callback may restart the program. So a difference that the next start would find again must cause no call.
"""

import os
from collections.abc import Iterable, Sequence
from typing import Any

from tars_settings.live.binding.binding import Binding
from tars_settings.protocol.merge import Assignment
from tars_settings.settings.model import Settings, instantiated_classes

_FIRST_PROCESS_ID = os.getpid()


def rebuild_first_object[S: Settings](binding: Binding[S]) -> S | None:
    """Return the settings that the application got when it first created the class's object. None if it has not."""
    assignments = instantiated_classes.get(binding.model, {}).get(binding.source)
    resolution = binding.resolution
    if assignments is None or resolution is None:
        return None
    if assignments == resolution.assignments or lacks_only_temporary_values(assignments, binding):
        return resolution.settings
    return binding.dry_run(assignments, resolution).settings


def forget_first_object(binding: Binding[Any]) -> None:
    """Keep a later handle of the class from repeating the changes that this run has had."""
    if binding.resolution:
        instantiated_classes.get(binding.model, {}).pop(binding.source, None)


def lacks_only_temporary_values(read: Sequence[Assignment], binding: Binding[Any]) -> bool:
    """Return whether an object was built from just the permanent values, as `Settings()` is at every start."""
    permanent = [assignment for assignment in binding.assignments if not assignment.for_s]
    return len(permanent) < len(binding.assignments) and _contents(read) == _contents(permanent)


def is_forked_child() -> bool:
    """Return whether this process is a fork. Each new child inherits the same old objects from its parent."""
    return os.getpid() != _FIRST_PROCESS_ID


def _contents(assignments: Iterable[Assignment]) -> dict[tuple[str, str], object]:
    return {(assignment.scope, assignment.key): assignment.value for assignment in assignments}
