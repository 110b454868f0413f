"""Inter-process file locks."""

import os
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from tars_settings.errors import StorageError
from tars_settings.storage.private_files import private_directory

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
        while (lock := try_to_lock(path)) is None and time.monotonic() < end_s:
            time.sleep(0.02)
    try:
        yield
    finally:
        if lock is not None:
            # Unlock explicitly. A child that was forked inside the block shares the descriptor, so after a mere `close`
            # the child would still hold the lock.
            _unlock(lock)
            os.close(lock)


def try_to_lock(path: Path) -> int | None:
    """Lock a file without blocking. Return the descriptor that holds the lock, or None if the lock is taken.

    The file is never deleted: another process may already have it open, and the two would lock different files.
    """
    # Open for writing, because network file systems can lock only writable files.
    descriptor = os.open(path, os.O_RDWR | os.O_CREAT, 0o600)
    try:
        _lock(descriptor)
    except BlockingIOError, PermissionError:
        # Another process holds the lock. Windows and SMB shares report that as PermissionError.
        os.close(descriptor)
        return None
    except OSError:
        os.close(descriptor)
        raise
    return descriptor
