"""The pushes of a year, on an operator's computer. The broker has only the last ones of each writer.

They are kept as signed journals, so nobody can invent or change a push. Each journal has the last ten pushes of its
writer complete. So one is kept only if its successor lacks a push that no kept one has: every tenth, or fewer.
"""

import logging
import os
import time
from contextlib import suppress
from functools import cached_property
from pathlib import Path

from tars_settings.errors import StorageError
from tars_settings.protocol.crypto import decrypt, encrypt
from tars_settings.protocol.journal import Journal
from tars_settings.protocol.store import JournalStore
from tars_settings.storage.locks import exclusive
from tars_settings.storage.private_files import move_aside, private_directory, write_private_file
from tars_settings.storage.replica import Replica

MONTHS_KEPT = 13
MAX_FILE_BYTES = 20_000_000
"""After that, a month gets another file. Release 0.3.0 takes files with 64 MB of content for damaged ones."""
MAX_FILES = 30
"""After that, the oldest ones are deleted."""
JOURNALS_AT_ONCE = 100
"""How many are written to one file before its size is looked at again."""
KEY_BYTES = 32
TIMEOUT_S = 10.0

_log = logging.getLogger("tars_settings")


class JournalArchive:
    """A directory with one file for each month, or more for a month with many pushes. All processes can share it.

    It has a key of its own, so it stays readable when the fleet key is replaced.
    """

    def __init__(self, directory: Path, *, sync: bool = True) -> None:
        self._sync = sync
        self._directory = directory
        self.followed: JournalStore | None = None
        """The newest store that `follow` has seen. It can still have pushes that a later one will lack."""
        self._unsaved: dict[str, Journal] = {}
        self._journals: dict[str, Journal] = {}
        """Those that were read or added, by name."""
        self._contents: dict[str, bytes] | None = None
        """What was stored at the first look, by name."""

    @cached_property
    def _names(self) -> set[str]:
        """The names of all kept journals."""
        with suppress(StorageError):
            self._load_key()  # Without its key, nothing was kept.
        return {name for path in self._paths() for name in Replica(path).topics()}

    def follow(self, store: JournalStore) -> None:
        """Keep what a newer store lacks. Both have only pushes that the broker has shown."""
        for topic, journal, epoch in store.find_replaced(self.followed) if self.followed else ():
            if epoch > max((last for name, last in map(_split_name, self._names) if name == topic), default=0):
                self.add(topic, journal)
        self.followed = store  # last, because another thread can look at both

    def add(self, topic: str, journal: Journal) -> None:
        """Keep a journal, if none with the same last push is kept."""
        name = f"{topic}/{journal.last_epoch:016}"
        if name not in self._names:
            self._names.add(name)
            self._unsaved[name] = self._journals[name] = journal

    def save(self) -> None:
        """Write what is new to the disk. Raises StorageError."""
        if not self._unsaved:
            return
        key, journals = self._load_key(), list(self._unsaved.items())
        for start in range(0, len(journals), JOURNALS_AT_ONCE):
            batch = journals[start : start + JOURNALS_AT_ONCE]
            payloads = {name: encrypt(key, name, journal.line.text) for name, journal in batch}
            Replica(self._find_file(), sync=self._sync).save(payloads)
        paths = self._paths()
        months = sorted({path.name[:7] for path in paths})[-MONTHS_KEPT:]
        kept = [path for path in paths if path.name[:7] in months][-MAX_FILES:]
        for path in set(paths).difference(kept):
            path.unlink(missing_ok=True)
        self._unsaved = {}

    def journals(self, store: JournalStore, scope: str) -> list[Journal]:
        """Return the journals of a scope that were kept, of writers in a store."""
        if self._contents is None:
            self._contents = self._load()
        start = store.topics.journal(scope, "")
        for name in [name for name in self._contents if name.startswith(start) and name not in self._journals]:
            for journal in store.parse_journals(_split_name(name)[0], self._contents[name]):
                self._journals[name] = journal
        return [journal for name, journal in tuple(self._journals.items()) if name.startswith(start)]

    def _load(self) -> dict[str, bytes]:
        """Return the contents of all files, by name. If the disk cannot be used, log a warning and return nothing."""
        paths = self._paths()
        try:
            key = self._read_key() if paths else None
        except OSError as error:
            _log.warning("%s cannot be used: %s", self._key_path, error.strerror)
            return {}
        payloads = [item for path in paths for item in Replica(path).load().items()] if key else []
        return {name: decrypt([key], name, payload) or b"" for name, payload in payloads if key}

    @property
    def _key_path(self) -> Path:
        return self._directory / "log.key"

    def _read_key(self) -> bytes | None:
        """Return the key of the log, or None if there is no valid one. Raises OSError."""
        with suppress(FileNotFoundError, ValueError):
            key = bytes.fromhex(self._key_path.read_text("ascii"))
            if len(key) == KEY_BYTES:
                with suppress(OSError):  # Some disks have no modes, or can only be read.
                    self._key_path.chmod(0o600)
                return key
        return None

    def _load_key(self) -> bytes:
        """Return the key of the log, to write. If there is no valid one, move all files aside, and begin a new log.

        Raises StorageError.
        """
        path = self._key_path
        try:
            with exclusive(self._directory / "log.lock", TIMEOUT_S):
                if key := self._read_key():
                    return key
                # The key comes last. So if this process is killed, the next one moves the other files.
                for damaged in (*self._paths(), path):
                    move_aside(damaged)
                key = os.urandom(KEY_BYTES)
                private_directory(self._directory)
                write_private_file(path, key.hex().encode(), sync=self._sync)
                return key
        except OSError as error:
            raise StorageError(f"{path} cannot be used: {error.strerror}") from error

    def _find_file(self) -> Path:
        """Return the newest file of this month, or the name of another one if it is full."""
        month = time.strftime("%Y-%m")
        path = max(self._directory.glob(f"{month}*.db"), default=self._directory / f"{month}.db")
        is_full = path.exists() and path.stat().st_size > MAX_FILE_BYTES
        return path.with_name(f"{month}_{time.time_ns()}.db") if is_full else path

    def _paths(self) -> list[Path]:
        """Return all files, the oldest first."""
        return sorted(self._directory.glob("????-??*.db"))


def _split_name(name: str) -> tuple[str, int]:
    topic, _, epoch = name.rpartition("/")
    return topic, int(epoch)
