"""Telling whether a file descriptor that the library keeps open is still the library's."""

import os


class Descriptor:
    """A descriptor's number, and the file or socket that it referred to at first.

    An application that daemonises closes all descriptors, and the files that it opens next reuse their numbers.
    """

    def __init__(self, number: int) -> None:
        self.number = number
        self._identity = _identify(number)

    def is_ours(self) -> bool:
        """Return whether the number still refers to the same file or socket. If not, never use or close it."""
        return self._identity is not None and _identify(self.number) == self._identity


def _identify(number: int) -> tuple[int, int] | None:
    try:
        status = os.fstat(number)
    except OSError:
        return None
    return status.st_dev, status.st_ino
