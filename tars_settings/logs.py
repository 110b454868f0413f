"""Logging in an application's process, where the application's own handlers and filters run on our threads."""

import logging
from collections.abc import Iterable
from contextlib import suppress
from typing import Any


class GuardedLogger(logging.LoggerAdapter[logging.Logger]):
    """A logger whose calls never raise, so that a failing handler or filter cannot stop an update."""

    def __init__(self, name: str = "tars_settings") -> None:
        super().__init__(logging.getLogger(name))

    def log(self, level: int, msg: object, *args: object, **kwargs: Any) -> None:
        """Log a message, or drop it if that fails."""
        with suppress(Exception):
            self.logger.log(level, msg, *args, stacklevel=2, **kwargs)


def push_attributes(scope: str, revision: int | None, keys: Iterable[str]) -> dict[str, object]:
    """Return the `extra` of a record about settings. The prefix avoids the names of an application's record factory."""
    return {"tars_scope": scope, "tars_revision": revision, "tars_keys": list(keys)}
