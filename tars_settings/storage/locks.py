"""Inter-process file locks, and the lock-based numbering of a host's worker processes."""

import os
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from tars_settings.errors import StorageError
from tars_settings.limits import MAX_PROCESSES
from tars_settings.storage.private_files import private_directory

MAX_RESTART_S = 600.0
"""The window for detecting a crash loop. Supervisors back off for up to five minutes between restarts."""

try:
    import fcntl
except ModuleNotFoundError:  # Windows
    import msvcrt

    def _lock(descriptor: int) -> None:
        msvcrt.locking(descriptor, msvcrt.LK_NBLCK, 1)  # type: ignore[attr-defined]

    def _unlock(descriptor: int) -> None:
        msvcrt.locking(descriptor, msvcrt.LK_UNLCK, 1)  # type: ignore[attr-defined]
else:

    def _lock(descriptor: int) -> None:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)

    def _unlock(descriptor: int) -> None:
        fcntl.flock(descriptor, fcntl.LOCK_UN)


@contextmanager
def exclusive(path: Path, timeout_s: float) -> Iterator[None]:
    """Hold a best-effort inter-process lock on a file for the duration of the block.

    Proceeds without the lock after *timeout_s*, or immediately if the file is unusable.
    """
    end_s, lock = time.monotonic() + timeout_s, None
    with suppress(OSError, StorageError):
        private_directory(path.parent)
        while (lock := _try_to_lock(path)) is None and time.monotonic() < end_s:
            time.sleep(0.02)
    try:
        yield
    finally:
        if lock is not None:
            # Closing is not enough: a child forked in the meantime shares the descriptor.
            _unlock(lock)
            os.close(lock)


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
            lock = _try_to_lock(directory / f"{name}~{number}.lock")
            if lock is not None:
                return ProcessNumber(number, lock)
    return ProcessNumber(os.getpid(), None)


def _try_to_lock(path: Path) -> int | None:
    """Lock a file without blocking. Return the descriptor that holds the lock, or None if the lock is taken.

    The file is never deleted: another process may already have it open, and the two would lock different files.
    """
    descriptor = os.open(path, os.O_RDWR | os.O_CREAT, 0o600)  # Network file systems lock only writable files.
    try:
        _lock(descriptor)
    except (BlockingIOError, PermissionError):  # Windows and SMB shares raise PermissionError.
        os.close(descriptor)
        return None
    except OSError:
        os.close(descriptor)
        raise
    return descriptor
