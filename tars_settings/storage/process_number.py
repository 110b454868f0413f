"""The number that tells apart processes with the same name, as in `stt-worker@kitchen~2`. A lock file holds it."""

import os
import time
from contextlib import suppress
from pathlib import Path

from tars_settings.errors import StorageError
from tars_settings.limits import MAX_PROCESSES
from tars_settings.storage.locks import try_to_lock
from tars_settings.storage.private_files import private_directory

MAX_RESTART_S = 600.0
"""The window for detecting a crash loop. Supervisors back off for up to five minutes between restarts."""


class ProcessNumber:
    """A number that distinguishes processes with the same name on this host (PROTOCOL rule H3).

    It is held until `release()` or process exit. A forked child must call `release()` and claim its own number. That
    closes only the child's copy of the lock, so the parent keeps its number.
    """

    def __init__(self, number: int, lock: int | None) -> None:
        self.number = number
        self._lock = lock

    def record_start(self) -> bool:
        """Record a start. Return whether the number's previous holder started recently and exited uncleanly."""
        if self._lock is None:
            return False
        try:
            last = os.fstat(self._lock)
            os.write(self._lock, b"started")
        except OSError:
            return False
        return last.st_size > 0 and abs(time.time() - last.st_mtime) < MAX_RESTART_S

    def record_exit(self) -> None:
        """Record a graceful shutdown."""
        if self._lock is not None:
            with suppress(OSError):
                os.ftruncate(self._lock, 0)

    def is_deleted(self) -> bool:
        """Return whether the lock file was deleted, in which case another process can claim the same number."""
        return self._lock is not None and os.fstat(self._lock).st_nlink == 0

    def release(self) -> None:
        """Release the number. Idempotent."""
        if self._lock is not None:
            # Closing is enough. Unlocking in a forked child would release the parent's lock.
            os.close(self._lock)
            self._lock = None


def claim_process_number(directory: Path, name: str) -> ProcessNumber:
    """Claim the lowest free number for this process name, starting at 1.

    Falls back to the PID if *directory* is unusable. A PID is also unique on a host, and in a container it is usually
    stable across restarts.
    """
    with suppress(OSError, StorageError):
        private_directory(directory)
        for number in range(1, MAX_PROCESSES + 1):
            lock = try_to_lock(directory / f"{name}~{number}.lock")
            if lock is not None:
                return ProcessNumber(number, lock)
    return ProcessNumber(os.getpid(), None)
