"""The messages of a fleet on this host's disk, as they are on the broker. The only module that imports sqlite3.

The payloads are encrypted and their content is signed, so readers check them like messages from the broker. A damaged
file is replaced by a new one, because the broker and other workers have the messages too.
"""

import logging
import os
import sqlite3
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from urllib.parse import quote

from tars_settings.errors import StorageError
from tars_settings.limits import MAX_STORED_PAYLOAD_BYTES
from tars_settings.storage.private_files import move_aside, private_directory

BUSY_TIMEOUT_S = 1.0
DAYS_KEPT = 30

_SCHEMA = [
    "CREATE TABLE messages (topic TEXT PRIMARY KEY, payload BLOB) WITHOUT ROWID",
    "CREATE TABLE past (topic TEXT, day TEXT, payload BLOB, PRIMARY KEY (topic, day)) WITHOUT ROWID",
]
"""Several releases may run on one host, so a release that changes the schema must use another file name.

Tables with row ids have a separate index. After damage the two can disagree, and then a message is never replaced.
"""

# The first payload that is replaced on a day is the one with which the day began. It is empty for a new topic.
_KEEP_REPLACED = """
    INSERT OR IGNORE INTO past
    SELECT :topic, :day, ifnull((SELECT payload FROM messages WHERE topic = :topic), x'')
    WHERE NOT EXISTS (SELECT 1 FROM messages WHERE topic = :topic AND payload = :payload)
"""
_STORE = """
    INSERT INTO messages VALUES (:topic, :payload)
    ON CONFLICT (topic) DO UPDATE SET payload = excluded.payload WHERE payload <> excluded.payload
"""
_DELETE_OLD = f"""
    DELETE FROM past WHERE topic = :topic
    AND day <= (SELECT day FROM past WHERE topic = :topic ORDER BY day DESC LIMIT 1 OFFSET {DAYS_KEPT})
"""

_PRAGMAS = [
    # Against files that were made to do harm: https://www.sqlite.org/security.html
    "trusted_schema = OFF",
    "cell_size_check = ON",
    "mmap_size = 0",
    "cache_size = -2000",
]
# With FULL, a power cut can take back the last transaction: the directory is not synced.
_SYNCED = ["synchronous = EXTRA"]
_UNSYNCED = ["synchronous = OFF", "journal_mode = MEMORY"]
_DAMAGE = {sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB, sqlite3.SQLITE_ERROR, sqlite3.SQLITE_TOOBIG}

_log = logging.getLogger(__name__)


class Replica:
    """The stored messages, one for each topic. All processes of a host can share the file.

    Each call opens the file and closes it again. So threads and forked processes can use the same object.
    Without *sync*, a crash or a power loss can corrupt the file.
    """

    def __init__(self, path: Path, *, sync: bool = True) -> None:
        self._path = path
        self._pragmas = _PRAGMAS + (_SYNCED if sync else _UNSYNCED)

    def load(self) -> dict[str, bytes]:
        """Return the payload of each topic. If the file cannot be read, log a warning and return nothing."""
        return dict(self._read("SELECT topic, payload FROM messages"))

    def topics(self) -> list[str]:
        """Return the topics of all payloads."""
        return [topic for topic, _ in self._read("SELECT topic, x'' FROM messages")]

    def past(self, topic: str) -> list[tuple[str, bytes]]:
        """Return replaced payloads of a topic with the day of their replacement (`2026-01-31`, local), newest first.

        For each of the last 30 days with a change this is the payload with which the day began (PROTOCOL rule J6). On
        the day when the topic was new, it was empty.
        """
        return self._read("SELECT day, payload FROM past WHERE topic = ? ORDER BY day DESC", topic)

    def save(self, messages: Mapping[str, bytes]) -> None:
        """Store messages in one transaction. Nothing is written for messages that are stored already.

        Raises StorageError. Then no message was stored.
        """
        try:
            private_directory(self._path.parent)
            try:
                self._write(messages)
            except sqlite3.Error as error:
                if not _is_damage(error):
                    raise
                move_aside(self._path)
                self._write(messages)
        except (sqlite3.Error, OSError) as error:
            raise StorageError(f"{self._path} cannot be written: {error}") from error

    def _write(self, messages: Mapping[str, bytes]) -> None:
        day = time.strftime("%Y-%m-%d", time.localtime(time.time()))
        rows = [
            {"topic": topic, "payload": payload, "day": day}
            for topic, payload in messages.items()
            if len(payload) <= MAX_STORED_PAYLOAD_BYTES
        ]
        with self._connect("mode=rwc") as connection:
            if self._path.stat().st_mode & 0o077:
                with suppress(PermissionError):  # FAT has no modes.
                    self._path.chmod(0o600)
            connection.execute("BEGIN IMMEDIATE")
            if not _has_tables(connection):
                for statement in _SCHEMA:
                    connection.execute(statement)
            is_first_of_day = connection.executemany(_KEEP_REPLACED, rows).rowcount
            connection.executemany(_STORE, rows)
            if is_first_of_day:
                connection.executemany(_DELETE_OLD, rows)
            connection.execute("COMMIT")

    def _read(self, query: str, *parameters: str) -> list[tuple[str, bytes]]:
        try:
            self._path.stat()
            private_directory(self._path.parent)
            try:
                return self._select("mode=rw", query, parameters)
            except sqlite3.Error as error:
                if _is_damage(error):
                    move_aside(self._path)
                    return []
            # Another process has locked the file, or the disk is read-only and a transaction has to be rolled back.
            # Reading without locks can return a mixture of old and new bytes. Decryption detects that.
            return self._select("mode=ro&immutable=1", query, parameters)
        except (FileNotFoundError, NotADirectoryError):
            return []
        except (sqlite3.Error, OSError, StorageError) as error:
            _log.warning("%s cannot be read: %s", self._path, error)
            return []

    def _select(self, options: str, query: str, parameters: tuple[str, ...]) -> list[tuple[str, bytes]]:
        rows: list[tuple[str, bytes]] = []
        with self._connect(options) as connection:
            connection.execute("BEGIN")  # From the first query on, other processes cannot change the file.
            if not _has_tables(connection):
                return rows
            size, file_size = 0, self._path.stat().st_size
            for name, payload in connection.execute(query, parameters):
                if not (isinstance(name, str) and isinstance(payload, bytes)):
                    raise sqlite3.DatabaseError("a row has the wrong type")
                size += len(name) + len(payload)
                if size > file_size:  # A damaged file can repeat its pages without end.
                    raise sqlite3.DatabaseError("more content than the file has")
                rows.append((name, payload))
        return rows

    @contextmanager
    def _connect(self, options: str) -> Iterator[sqlite3.Connection]:
        # The path of a share begins with two slashes, and SQLite needs both. `Path.as_uri()` leaves them out.
        path = quote(os.fsencode(self._path.absolute().as_posix()).removeprefix(b"/"))
        address = f"file:///{path}?{options}"
        connection = sqlite3.connect(address, uri=True, timeout=BUSY_TIMEOUT_S, isolation_level=None)
        try:
            connection.setlimit(sqlite3.SQLITE_LIMIT_LENGTH, 2 * MAX_STORED_PAYLOAD_BYTES)
            for setting in self._pragmas:
                connection.execute(f"PRAGMA {setting}")
            yield connection
        except UnicodeDecodeError as error:
            # sqlite3 cannot decode SQLite's message if that quotes a damaged name.
            raise sqlite3.DatabaseError("a name is damaged") from error
        finally:
            connection.close()


def _has_tables(connection: sqlite3.Connection) -> bool:
    """Return False for a new file. Raises DatabaseError if it contains other tables, views or triggers than ours."""
    tables = [sql for (sql,) in connection.execute("SELECT sql FROM sqlite_master ORDER BY rowid")]
    if tables not in ([], _SCHEMA):
        raise sqlite3.DatabaseError("unknown tables")
    return bool(tables)


def _is_damage(error: sqlite3.Error) -> bool:
    """Return whether the content of the file caused the error, and not the disk, a lock or a permission."""
    return getattr(error, "sqlite_errorcode", sqlite3.SQLITE_CORRUPT) & 0xFF in _DAMAGE
