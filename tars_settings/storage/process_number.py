"""The number that tells apart processes with the same name, as in `stt-worker@kitchen~2`. A lock file holds it.

The file's content tells the next process what became of the previous holder:

    (empty)     It closed its settings.
    started     It is running, was killed, or crashed long after its start.
    stopped     It exited without a crash, and without closing its settings.
    crashed N   An exception ended it soon after its start, as it did N processes in a row.

Unless the file is empty, its modification time is when the holder started.
"""

import os
import time
from contextlib import suppress
from enum import Enum, auto
from pathlib import Path
from tempfile import gettempdir

from tars_settings.errors import StorageError
from tars_settings.limits import MAX_PROCESSES
from tars_settings.protocol.crypto import short_hash
from tars_settings.storage.descriptors import Descriptor
from tars_settings.storage.locks import try_to_lock
from tars_settings.storage.private_files import private_directory, private_directory_in_shared

MAX_RESTART_S = 600.0
"""The window for detecting a crash loop. Supervisors back off for up to five minutes between restarts."""

_STARTED = b"started"
_STOPPED = b"stopped"
_CRASHED = b"crashed "
_MAX_RECORD_BYTES = 64


class Record(Enum):
    """What the file says about a holder, in the order of the table above."""

    CLOSED = auto()
    STARTED = auto()
    STOPPED = auto()
    CRASHED = auto()


class ProcessNumber:
    """A number that distinguishes processes with the same name on this host (PROTOCOL rule H3).

    It is held until `release()` or process exit. A forked child must call `release()` and claim its own number. That
    closes only the child's copy of the lock, so the parent keeps its number.
    """

    def __init__(self, number: int, lock: int | None, path: Path | None = None) -> None:
        self.number = number
        self._descriptor = None if lock is None else Descriptor(lock)
        self._path = path

    @property
    def _lock(self) -> int | None:
        """The lock file's descriptor, or None if it no longer refers to that file."""
        descriptor = self._descriptor
        return descriptor.number if descriptor and descriptor.is_ours() else None

    def count_crashes(self) -> int:
        """Return how many previous holders in a row crashed soon after their start. `record_start` resets this."""
        record = self._read()
        count = record.removeprefix(_CRASHED)
        return int(count) if record.startswith(_CRASHED) and count.isdigit() else 0

    def record_start(self) -> Record | None:
        """Record a start. Return the previous holder's record, or None if it is unreadable or has expired.

        A crash does not expire, because a scheduled job can crash at each start, however rarely it runs.
        """
        if (lock := self._lock) is None:
            return None
        record = self._read()
        try:
            last = os.fstat(lock)
            _overwrite(lock, _STARTED)
        except OSError:
            return None
        if not record:
            return Record.CLOSED
        if record.startswith(_CRASHED):
            return Record.CRASHED
        if abs(time.time() - last.st_mtime) >= MAX_RESTART_S:
            return None
        return Record.STOPPED if record == _STOPPED else Record.STARTED

    def record_exit(self) -> None:
        """Record a graceful shutdown."""
        if (lock := self._lock) is not None:
            with suppress(OSError):
                os.ftruncate(lock, 0)

    def record_crash(self, count: int) -> None:
        """Record that this process is the last of *count* in a row that crashed soon after their start."""
        self._amend(b"%s%d" % (_CRASHED, count))

    def record_stop(self) -> None:
        """Record that this process ends without a crash, whether or not `record_exit` was called."""
        self._amend(_STOPPED)

    def find_vacancy(self) -> int | None:
        """Return a value that identifies the last holder of number 1, if that process has recorded a clean end.

        That is so if it has closed its settings, or exited without a crash. Returns None otherwise. Takes no lock.
        """
        # Distrust the directory once our lock file has been deleted: another OS user may have recreated the directory,
        # with a lock file of their own.
        if self._path is None or self.is_deleted():
            return None
        try:
            with _first_path(self._path).open("rb", buffering=0) as file:
                is_vacant = file.read(_MAX_RECORD_BYTES) in (b"", _STOPPED)
                return os.fstat(file.fileno()).st_mtime_ns if is_vacant else None
        except OSError:
            # On Windows, this also happens while number 1 is held, because a locked file cannot be read.
            return None

    def claim_first(self) -> ProcessNumber | None:
        """Claim number 1 in addition to this one. Return None if it is taken."""
        if self._path is not None:
            path = _first_path(self._path)
            with suppress(OSError):
                if (lock := try_to_lock(path)) is not None:
                    return ProcessNumber(1, lock, path)
        return None

    def _read(self) -> bytes:
        if (lock := self._lock) is not None:
            with suppress(OSError):
                os.lseek(lock, 0, os.SEEK_SET)
                return os.read(lock, _MAX_RECORD_BYTES)
        return b""

    def _amend(self, record: bytes) -> None:
        """Replace the `started` record, unless it has been replaced already.

        The file keeps its modification time, which tells the next holder when this process started.
        """
        lock = self._lock
        if lock is None or self._path is None or self._read() != _STARTED:
            return
        with suppress(OSError):
            start = os.fstat(lock)
            _overwrite(lock, record)
            # On Windows, `os.utime` accepts only a path, and no descriptor.
            file = lock if os.utime in os.supports_fd else self._path
            os.utime(file, ns=(start.st_atime_ns, start.st_mtime_ns))

    def is_deleted(self) -> bool:
        """Return whether the lock file was deleted, in which case another process can claim the same number."""
        lock = self._lock
        return lock is not None and os.fstat(lock).st_nlink == 0

    def release(self) -> None:
        """Release the number. Idempotent."""
        if (lock := self._lock) is not None:
            # Close without unlocking. In a forked child, an explicit unlock would also release the parent's lock.
            os.close(lock)
        self._descriptor = None


def _first_path(path: Path) -> Path:
    return path.with_name(f"{path.name.rpartition('~')[0]}~1.lock")


def _overwrite(descriptor: int, record: bytes) -> None:
    os.lseek(descriptor, 0, os.SEEK_SET)
    os.write(descriptor, record)
    os.ftruncate(descriptor, len(record))


def claim_process_number(directory: Path, name: str) -> ProcessNumber:
    """Claim the lowest free number for this process name, starting at 1.

    If *directory* is unusable, the lock is in a temporary directory. The last resort is the PID, which is also unique
    on a host, and in a container is usually stable across restarts.
    """
    with suppress(OSError, StorageError):
        return _claim_in(private_directory(directory), name)
    with suppress(OSError, StorageError):
        substitute = Path(gettempdir(), f"tars-settings-locks-{short_hash(os.fsencode(directory.absolute()))}")
        return _claim_in(private_directory_in_shared(substitute), name)
    return ProcessNumber(os.getpid(), None)


def _claim_in(directory: Path, name: str) -> ProcessNumber:
    for number in range(1, MAX_PROCESSES + 1):
        path = directory / f"{name}~{number}.lock"
        lock = try_to_lock(path)
        if lock is not None:
            return ProcessNumber(number, lock, path)
    return ProcessNumber(os.getpid(), None)
