"""What a callback has done, and is doing, in one process. A forked child gets a new state: see `callback`."""

import threading
from collections.abc import Callable
from typing import NamedTuple

from pydantic_settings import BaseSettings

from tars_settings.live.callbacks.async_calls import AsyncCall, Obstacle
from tars_settings.live.loading import LoadingRollouts
from tars_settings.settings.model import Settings


class FinishedCall(NamedTuple):
    """A call of a callback that has ended."""

    settings: Settings
    """The new settings that it was given."""
    failure: str
    """How it failed, such as `raised ValueError`, or an empty string."""


class CallState[S: Settings]:
    """The calls of one callback. The thread that makes a call writes here, and other threads read without a lock."""

    def __init__(self, loaded: S | None, is_triggered_by: Callable[[BaseSettings, BaseSettings], bool]) -> None:
        self._is_triggered_by = is_triggered_by
        self.loaded = loaded
        """The settings of the last call that has ended, or else those that the callback began with."""
        self.loading = LoadingRollouts(is_triggered_by)
        self.last_call: FinishedCall | None = None
        self.ended_calls = 0
        """How many calls have ended with an outcome. It grows after `last_call` is set."""
        self.interruption: Obstacle | None = None
        """Set if the end of the run has cut a call short."""
        self.problem: str | None = None
        """The problem that the worker reports for the callback."""

        self.is_calling = False
        self.is_overdue = False
        self.async_call: AsyncCall | None = None
        self.first_load_ended: threading.Event | None = None
        """Exists only if the application's thread makes a first load in this process."""
        self.has_unreported_load = False
        """Whether a call has begun that no push has triggered. The worker clears it once it has taken note."""

        self.parent: CallState[S] | None = None
        """In a forked child, the parent's state at the fork, until the child makes a call or continues from it."""
        self.has_inherited_call = False
        """Whether the parent was running a call for a change at the fork. A first load does not count."""
        self.may_try_first_call = True
        """False in a forked child, until it turns out to be a pool process."""

    def for_child(self, given: S | None) -> CallState[S]:
        """Return the state of a forked child: idle, without a problem, and as if it had loaded the *given* settings.

        *given* are the last settings that the callback has taken. If the parent has not finished loading them, the
        child lacks what that call builds, because the call's thread does not exist in the child.
        """
        child = CallState(given, self._is_triggered_by)
        child.parent = self
        child.has_inherited_call = self._lacks(given)
        child.may_try_first_call = False
        return child

    def continue_from(self, parent: CallState[S]) -> None:
        """Go back to what the parent had loaded, so that its interrupted call counts as queued here."""
        self.loaded, self.loading = parent.loaded, parent.loading

    def is_idle(self, latest: S | None) -> bool:
        """Return whether no call is running or queued. *latest* are the current settings, or None after a close."""
        is_queued = self._lacks(latest)
        # Read `is_calling` after `loaded`. In the other order, a call that runs between the two reads would seem
        # neither running nor queued, although its outcome may not be in `last_call` yet.
        return not (is_queued or self.is_calling)

    @property
    def has_failed(self) -> bool:
        """Whether the last call that has ended has failed."""
        return bool(self.last_call and self.last_call.failure)

    @property
    def last_loaded(self) -> Settings | None:
        """Like `loaded`, but up to date from the very moment at which an async call ends."""
        # The callback's thread updates `loaded` only a moment after the call ends. Tasks that the call has woken run
        # before then, and would find the previous settings there.
        call = self.async_call
        return call.settings if call and call.is_done else self.loaded

    def _lacks(self, settings: S | None) -> bool:
        """Return whether a watched value of *settings* differs from what the callback has loaded."""
        loaded = self.loaded
        return loaded is not None and settings is not None and self._is_triggered_by(loaded, settings)
