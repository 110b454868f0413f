"""Which rollouts an `on_change` callback has yet to carry out. Until it has, other code may use the old values.

A callback is *loading* a rollout from the arrival of the values that trigger it, until their call ends in any way.
A call that ends at once has loaded nothing, but it may have handed work to another thread.
"""

from collections.abc import Callable
from time import monotonic
from typing import Any, NamedTuple

from pydantic_settings import BaseSettings

from tars_settings.live.cursor import last_received
from tars_settings.settings.validation.resolution import Resolution

INSTANT_S = 0.25
"""How soon after the arrival of its values a call must end to count as instant."""


class _Due(NamedTuple):
    """The latest settings that have triggered a callback, and the rollouts that wait for their call."""

    settings: BaseSettings
    rollout_ids: set[str]


class LoadingRollouts:
    """The rollouts of one callback. In each method, *loaded* is the settings of the last call that has ended."""

    def __init__(self, is_triggered_by: Callable[[BaseSettings, BaseSettings], bool]) -> None:
        self._is_triggered_by = is_triggered_by
        self._due: _Due | None = None
        self._arrivals_s: dict[str, float] = {}
        """The monotonic arrival time of each rollout that the callback has had to load, by rollout ID."""
        self._instant_ids: frozenset[str] = frozenset()

    def record_update(self, old: Resolution[Any], new: Resolution[Any], loaded: BaseSettings | None) -> None:
        """Record which rollouts an update gives the callback to load."""
        rollout_ids = _rollout_ids(new)
        if not rollout_ids:
            self._due = None
        elif self._is_triggered_by(old.settings, new.settings):
            loaded_ids = _rollout_ids(old)
            # If the callback has not finished with the previous update, do not count that update's rollouts as loaded.
            if self._due and not self._matches(loaded, self._due.settings):
                loaded_ids -= self._due.rollout_ids
            self._due = _Due(new.settings, rollout_ids - loaded_ids)
            earlier = {id_: at_s for id_, at_s in self._arrivals_s.items() if id_ in rollout_ids}
            self._arrivals_s = dict.fromkeys(self._due.rollout_ids, monotonic()) | earlier

    def record_call(self, loaded: BaseSettings) -> None:
        """Record that a call has ended."""
        due, arrivals_s = self._due, self._arrivals_s
        if due and self._matches(loaded, due.settings):
            recent_ids = {id_ for id_, at_s in arrivals_s.items() if monotonic() - at_s < INSTANT_S}
            self._instant_ids = self._instant_ids.intersection(arrivals_s) | recent_ids

    def was_instant(self, rollout_id: str) -> bool:
        """Return whether the call for a rollout has ended at once, or none was needed."""
        return rollout_id in self._instant_ids or rollout_id not in self._arrivals_s

    def includes(self, rollout_id: str, loaded: BaseSettings | None) -> bool:
        """Return whether the callback has yet to finish its call for a rollout's values.

        Returns False in a thread or task that was itself given those values, such as the callback's own.
        """
        due = self._due
        if due is None or rollout_id not in due.rollout_ids:
            return False
        return not self._matches(loaded, due.settings) and not self._matches(last_received.get(), due.settings)

    def _matches(self, known: BaseSettings | None, settings: BaseSettings) -> bool:
        return isinstance(known, type(settings)) and not self._is_triggered_by(known, settings)


def _rollout_ids(resolution: Resolution[Any]) -> set[str]:
    return {value.rollout.id for value in resolution.assignments if value.rollout}
