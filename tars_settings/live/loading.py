"""Which rollouts an `on_change` callback has yet to carry out. Until it has, other code may use the old values.

A callback is *loading* a rollout from the arrival of the values that trigger it, until their call ends in any way.
"""

from collections.abc import Callable
from typing import Any, NamedTuple

from pydantic_settings import BaseSettings

from tars_settings.live.watch import last_received
from tars_settings.settings.validation.snapshot import Snapshot


class _Due(NamedTuple):
    """The latest settings that have triggered a callback, and the rollouts that wait for their call."""

    settings: BaseSettings
    rollout_ids: set[str]


class LoadingRollouts:
    """The rollouts of one callback. In each method, *loaded* is the settings of the last call that has ended."""

    def __init__(self, is_triggered_by: Callable[[BaseSettings, BaseSettings], bool]) -> None:
        self._is_triggered_by = is_triggered_by
        self._due: _Due | None = None

    def record_update(self, old: Snapshot[Any], new: Snapshot[Any], loaded: BaseSettings | None) -> None:
        """Record which rollouts an update gives the callback to load."""
        rollout_ids = _rollout_ids(new)
        if not rollout_ids:
            self._due = None
        elif self._is_triggered_by(old.settings, new.settings):
            loaded_ids = _rollout_ids(old)
            if self._due and not self._matches(loaded, self._due.settings):  # One call may cover both updates.
                loaded_ids -= self._due.rollout_ids
            self._due = _Due(new.settings, rollout_ids - loaded_ids)

    def includes(self, rollout_id: str, loaded: BaseSettings | None) -> bool:
        """Return whether a rollout is loading, unless the caller is itself reacting to its values."""
        due = self._due
        if due is None or rollout_id not in due.rollout_ids:
            return False
        return not self._matches(loaded, due.settings) and not self._matches(last_received.get(), due.settings)

    def _matches(self, known: BaseSettings | None, settings: BaseSettings) -> bool:
        return isinstance(known, type(settings)) and not self._is_triggered_by(known, settings)


def _rollout_ids(snapshot: Snapshot[Any]) -> set[str]:
    return {value.rollout.id for value in snapshot.assignments if value.rollout}
