"""A `fetch` that a log filter makes while another `fetch` of the same class is logging.

Suppose that a filter calls a cached `get_settings()`. The getter's first call fetches, which logs, which calls the
getter again, whose cache is still empty. Two rules keep such a program right:

- The inner fetch logs only to stderr. Otherwise it would call the filter again, without end.
- Both fetches return one object. Otherwise the application would join one object, and the cache would hold another.

Nothing is raised to end the inner fetch, because that would also cut the application's filter short.
"""

import os
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any

from tars_settings.logs import is_handling_our_record, only_to_stderr
from tars_settings.settings.state.object_tree import are_same


@dataclass(eq=False)
class _Fetch:
    """A call of `fetch` that has not returned."""

    model: type
    arguments: Mapping[str, Any]
    process_id: int = field(default_factory=os.getpid)
    """A forked child also inherits the calls of its parent's other threads, which never return there."""
    results: list[Any] = field(default_factory=list)
    """The objects that this call and its inner ones have built, in order. Appending is atomic, so it needs no lock."""


_fetches: list[_Fetch] = []
"""Those of all threads, because a fetch also logs on the thread of its connection."""


def share_fetch[S](model: type[S], arguments: Mapping[str, Any], load: Callable[[], S]) -> S:
    """Call *load*. If a log filter repeats the call with the same arguments, both return the first finished object."""
    outer = _find_outer(model)
    if not outer:
        fetch = _Fetch(model, arguments)
        _fetches.append(fetch)
        try:
            return _first_result(fetch, load())
        finally:
            _fetches.remove(fetch)

    with only_to_stderr():
        settings = load()
    # A log filter has called `fetch` from inside another `fetch` of this class. Make both return the same object, or
    # the filter could keep a settings object that never receives pushes.
    for fetch in outer:
        if are_same(fetch.arguments, arguments):
            settings = _first_result(fetch, settings)
    return settings


def _find_outer(model: type) -> list[_Fetch]:
    """Return the fetches of a class whose log record may have caused the caller's fetch."""
    if not is_handling_our_record():
        return []
    return [fetch for fetch in _fetches.copy() if fetch.model is model and fetch.process_id == os.getpid()]


def _first_result[S](fetch: _Fetch, settings: S) -> S:
    fetch.results.append(settings)
    first: S = fetch.results[0]
    return first
