"""The values that the kill switch pins on disk, out of reach of the processes that still receive live updates."""

import os
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING

from tars_settings.errors import StorageError
from tars_settings.logs import GuardedLogger
from tars_settings.storage.private_files import sync_directory

if TYPE_CHECKING:
    from tars_settings.storage.last_known_good import LastKnownGood

_log = GuardedLogger()


class Pin:
    """One file of pinned values, encrypted and sealed like the last-known-good values."""

    def __init__(self, directory: Path, name: str, keys: Sequence[bytes]) -> None:
        self._directory, self._name, self._keys = directory, name, keys
        self._path = directory / f"{name}.cache"

    def load(self) -> bytes | None:
        """Return the pinned content, or None if there is none or it is corrupt."""
        return self._open().load(self._name) if os.path.exists(self._path) else None

    def save(self, content: bytes) -> None:
        """Replace the content atomically. Logs a warning on failure."""
        store = self._open()
        try:
            store.save(self._name, content)
        except StorageError as error:
            _log.warning("the frozen values cannot be saved, so a restart may change them: %s", error)
        finally:
            store.close()

    def delete(self) -> None:
        """Delete the file, if it exists and the disk is writable."""
        with suppress(OSError):
            self._path.unlink()
            # If a power cut brought the file back, the next freeze would use these outdated values.
            sync_directory(self._directory)

    def _open(self) -> LastKnownGood:
        # Imported here, because that module loads diskcache, which is slow to import.
        from tars_settings.storage.last_known_good import LastKnownGood

        return LastKnownGood(self._directory, self._keys, os.urandom(8).hex())
