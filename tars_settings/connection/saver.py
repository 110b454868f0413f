"""Deferred writes of a client's state to disk, with retries."""

import math
from collections.abc import Callable, Iterable
from functools import partial

from tars_settings.connection.runtime import Clock
from tars_settings.errors import StorageError

SAVE_RETRY_S = 60.0


class Saver:
    """Tracks what a client has yet to save, and when. Only the client's thread may use it."""

    def __init__(self, save_topics: Callable[[Iterable[str]], None]) -> None:
        self.next_s = math.inf
        """When to call `save`, on the monotonic clock. Infinity if nothing is unsaved."""
        self.problem = ""
        """Why saving fails, or an empty string."""
        self._save_topics = save_topics
        self._unsaved: set[str] = set()

    def add(self, topics: Iterable[str]) -> None:
        """Include these topics in the next save."""
        self._unsaved.update(topics)

    def schedule(self, due_s: float) -> None:
        """Request a save no later than *due_s*."""
        self.next_s = min(self.next_s, due_s)

    def save(self, save_handler: Callable[[], None], clock: Clock) -> None:
        """Persist the handler's state and the unsaved topics. A failure sets `problem` and schedules a retry."""
        problem = ""
        # Run `save_handler` first. An operator's archive finds dropped pushes by comparing with the saved topics,
        # so it must be on disk before `_save_topics` overwrites them.
        for save in (save_handler, partial(self._save_topics, self._unsaved)):
            try:
                save()
            except Exception as error:
                # Catch any error, because a failed save must not end a connection that still works.
                reason = error if isinstance(error, StorageError) else f"settings cannot be saved: {error!r}"
                problem = f"{reason}. Until this is fixed, starting without the broker uses stale settings"
        if problem:
            # If saving was already failing, keep the first error's text, because later failures have the same cause.
            self.problem = self.problem or problem
            self.next_s = clock.monotonic() + SAVE_RETRY_S
        else:
            self.problem, self._unsaved, self.next_s = "", set(), math.inf
