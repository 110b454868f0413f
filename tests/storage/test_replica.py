import os
import random
import resource
import signal
import sqlite3
import stat
import subprocess
import sys
import time
from collections.abc import Callable
from contextlib import closing, suppress
from functools import partial
from pathlib import Path

import pytest

from tars_settings.errors import StorageError
from tars_settings.storage import replica as module
from tars_settings.storage.replica import LockedError, Replica
from tests.support.processes import fork, run_as_ordinary_user, run_in_child

MESSAGES = {f"system/config/stt-worker/{writer:032x}": bytes([writer]) * 3000 for writer in range(20)}
TOPIC = next(iter(MESSAGES))


@pytest.fixture
def path(tmp_path: Path) -> Path:
    return tmp_path / "state" / "replica.db"


def change(path: Path, *statements: str) -> None:
    """Change the file with SQLite, without the code under test."""
    with closing(sqlite3.connect(path, isolation_level=None)) as connection:
        for statement in statements:
            connection.execute(statement)


def test_saved_messages_are_there_for_the_next_process(path: Path) -> None:
    Replica(path).save(MESSAGES)
    Replica(path).save({TOPIC: b"new"})
    assert Replica(path).load() == {**MESSAGES, TOPIC: b"new"}


def test_a_replacement_for_sqlite3_needs_no_setlimit(path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    class Pysqlite3Connection(sqlite3.Connection):
        @property
        def setlimit(self):
            raise AttributeError("setlimit")

    monkeypatch.setattr(sqlite3, "connect", partial(sqlite3.connect, factory=Pysqlite3Connection))
    monkeypatch.delattr(sqlite3, "SQLITE_LIMIT_LENGTH")
    Replica(path).save(MESSAGES)
    assert Replica(path).load() == MESSAGES


@pytest.mark.posix
def test_only_this_user_can_read_the_file(path: Path) -> None:
    Replica(path).save(MESSAGES)
    assert stat.S_IMODE(path.stat().st_mode) == 0o600


def test_reading_creates_nothing(path: Path) -> None:
    assert Replica(path).load() == {}
    assert Replica(path).past(TOPIC) == []
    assert not path.parent.exists()


def test_messages_that_are_stored_already_are_not_written_again(path: Path) -> None:
    Replica(path).save(MESSAGES)
    before = path.read_bytes()  # with SQLite's counter of changes
    Replica(path).save(MESSAGES)
    Replica(path).load()
    assert path.read_bytes() == before
    assert len(Replica(path).past(TOPIC)) == 1


def test_the_payload_with_which_a_day_began_is_kept_for_30_days(path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TZ", "CET-1")  # Ann's day begins an hour before that of UTC.
    time.tzset()
    replica = Replica(path)
    for day in range(41):
        monkeypatch.setattr(time, "time", lambda day=day: 86400 * day - 3600)
        replica.save({TOPIC: b"day %d, first" % day})
        replica.save({TOPIC: b"day %d, last" % day, "other": b"x"})
    past = replica.past(TOPIC)
    assert past[0] == ("1970-02-10", b"day 39, last")
    assert past[-1] == ("1970-01-12", b"day 10, last")
    assert len(past) == 30
    assert replica.past("other") == [("1970-01-01", b"")], "it was new on this day"
    monkeypatch.undo()
    time.tzset()


def tree_that_repeats_its_pages(path: Path) -> None:
    """Make the file claim billions of rows: all children of a page are one page, on four levels."""
    Replica(path).save({f"topic {number}": b"x" * 50 for number in range(1500)})
    data = bytearray(path.read_bytes())
    size, root = 4096, 4096  # the table `messages` begins on the second page
    page = data[root : root + size]
    cells = [int.from_bytes(page[12 + 2 * n : 14 + 2 * n], "big") for n in range(int.from_bytes(page[3:5], "big"))]
    child = bytes(page[8:12])
    for _ in range(4):
        for position in (8, *cells):
            page[position : position + 4] = child
        data += page
        child = (len(data) // size).to_bytes(4, "big")
    data[root : root + size] = page
    data[28:32] = child
    path.write_bytes(data)


DAMAGE: dict[str, Callable[[Path], object]] = {
    "garbage": lambda path: path.write_bytes(b"garbage, " * 1000),
    "truncated": lambda path: os.truncate(path, path.stat().st_size // 2),
    "zeros in the middle": lambda path: path.write_bytes(path.read_bytes()[:4096] + bytes(path.stat().st_size - 4096)),
    "name of a table": lambda path: path.write_bytes(
        path.read_bytes().replace(b"tablemessages", b"tablemess\xffges").replace(b"CREATE TABLE", b"CREATE XXXXX")
    ),
    "text in place of bytes": lambda path: change(path, "UPDATE messages SET payload = 'text'"),
    "huge row": lambda path: change(path, "INSERT INTO messages VALUES ('huge', zeroblob(5000000))"),
    "missing table": lambda path: change(path, "DROP TABLE past"),
    "trigger": lambda path: change(path, "CREATE TRIGGER t AFTER INSERT ON past BEGIN DELETE FROM messages; END"),
    "view without end": lambda path: change(
        path,
        "DROP TABLE messages",
        "CREATE VIEW messages AS WITH RECURSIVE row(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM row)"
        " SELECT 'topic ' || n AS topic, zeroblob(1000000) AS payload FROM row",
    ),
    "tree that repeats its pages": tree_that_repeats_its_pages,
}


@pytest.mark.parametrize("damage", DAMAGE)
def test_a_damaged_file_is_moved_aside(path: Path, damage: str, caplog: pytest.LogCaptureFixture) -> None:
    Replica(path).save(MESSAGES)
    DAMAGE[damage](path)
    assert Replica(path).load() == {}
    assert len(caplog.records) == 1
    assert "replica.db.damaged" in caplog.text
    Replica(path).save(MESSAGES)
    assert Replica(path).load() == MESSAGES


def test_a_huge_file_is_not_taken_for_a_damaged_one(path: Path) -> None:
    messages = {f"topic {number}": bytes([number]) * 1_000_000 for number in range(70)}
    Replica(path).save(messages)
    os.truncate(path, 10**10)
    assert Replica(path).load() == messages


def test_saving_replaces_a_damaged_file_and_an_older_damaged_file(path: Path) -> None:
    for damage in ("garbage", "truncated", "trigger"):
        Replica(path).save(MESSAGES)
        DAMAGE[damage](path)
        Replica(path).save(MESSAGES)
        assert Replica(path).load() == MESSAGES
        assert sorted(file.name for file in path.parent.iterdir()) == ["replica.db", "replica.db.damaged"]


def test_changed_bits_raise_nothing_except_storage_errors(path: Path) -> None:
    Replica(path).save(MESSAGES)
    content = path.read_bytes()
    for seed in range(100):
        generator, changed = random.Random(seed), bytearray(content)
        for _ in range(8):
            changed[generator.randrange(len(content) // 10)] ^= 1 << generator.randrange(8)
        path.write_bytes(changed)
        with suppress(StorageError):
            Replica(path).load()
            Replica(path).past(TOPIC)
            Replica(path).save(MESSAGES)


def kill_during_a_transaction(path: Path) -> None:
    """Leave a file that is partly overwritten, and the journal that contains the old pages."""

    def overwrite() -> None:
        connection = sqlite3.connect(path, isolation_level=None)
        connection.execute("PRAGMA cache_size = 1")
        connection.execute("BEGIN")
        connection.execute("UPDATE messages SET payload = zeroblob(3000)")
        os.kill(os.getpid(), signal.SIGKILL)

    os.waitpid(fork(overwrite), 0)
    assert path.with_name("replica.db-journal").stat().st_size > 10_000


def test_a_process_that_is_killed_while_it_writes_leaves_the_old_messages(path: Path) -> None:
    Replica(path).save(MESSAGES)
    kill_during_a_transaction(path)
    assert Replica(path).load() == MESSAGES


def test_the_journal_of_a_damaged_file_does_not_change_the_new_file(path: Path) -> None:
    Replica(path).save(MESSAGES)
    kill_during_a_transaction(path)
    path.rename(path.with_name("replica.db.damaged"))
    Replica(path).save({TOPIC: b"new"})
    assert Replica(path).load() == {TOPIC: b"new"}


def test_messages_on_a_read_only_disk_can_be_loaded() -> None:
    def check(directory: Path) -> None:
        path = directory / "replica.db"
        Replica(path).save(MESSAGES)
        directory.chmod(0o500)
        assert Replica(path).load() == MESSAGES
        path.chmod(0o400)
        assert Replica(path).load() == MESSAGES
        with pytest.raises(StorageError, match="cannot be written"):
            Replica(path).save({TOPIC: b"new"})
        assert Replica(path).load() == MESSAGES

    run_as_ordinary_user(check)


def test_a_read_only_disk_with_an_unfinished_transaction_can_be_read() -> None:
    def check(directory: Path) -> None:
        path = directory / "replica.db"
        Replica(path).save(MESSAGES)
        kill_during_a_transaction(path)
        directory.chmod(0o500)
        path.chmod(0o400)
        assert Replica(path).load().keys() == MESSAGES.keys()

    run_as_ordinary_user(check)


def test_a_full_disk_keeps_the_stored_messages(path: Path) -> None:
    Replica(path).save(MESSAGES)

    def save_on_a_full_disk() -> None:
        resource.setrlimit(resource.RLIMIT_FSIZE, (path.stat().st_size, path.stat().st_size))
        with pytest.raises(StorageError, match="cannot be written"):
            Replica(path).save({f"topic {number}": bytes(3000) for number in range(100)})

    run_in_child(save_on_a_full_disk)
    assert Replica(path).load() == MESSAGES


def test_a_lock_delays_a_worker_only_briefly(path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    assert module.BUSY_TIMEOUT_S <= 1
    monkeypatch.setattr(module, "BUSY_TIMEOUT_S", 0.05)
    Replica(path).save(MESSAGES)
    with closing(sqlite3.connect(path, isolation_level=None)) as other:
        other.execute("BEGIN EXCLUSIVE")
        assert Replica(path).load() == MESSAGES
        with pytest.raises(LockedError, match="locked"):
            Replica(path).save({TOPIC: b"new"})


def test_several_processes_can_write_at_once(path: Path) -> None:
    def save_with(number: int) -> None:
        for count in range(5):
            Replica(path).save({f"{number}/{count}": bytes(3000), "shared": b"%d" % number})

    children = [fork(partial(save_with, number)) for number in range(4)]
    assert [os.waitpid(child, 0)[1] for child in children] == [0] * 4
    messages = Replica(path).load()
    assert len(messages) == 21
    assert messages["shared"] in (b"0", b"1", b"2", b"3")


def test_a_power_cut_does_not_take_back_what_was_saved(path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """SQLite syncs the directory after a transaction only with `synchronous = EXTRA`, which is 3."""
    levels = []

    class Connection(sqlite3.Connection):
        def close(self) -> None:
            levels.append(self.execute("PRAGMA synchronous").fetchone()[0])
            super().close()

    monkeypatch.setattr(sqlite3, "connect", partial(sqlite3.connect, factory=Connection))
    Replica(path).save(MESSAGES)
    assert levels == [3]


def fail_at_commit(monkeypatch: pytest.MonkeyPatch, error_name: str, *, is_committed: bool) -> None:
    """Let `COMMIT` raise one of SQLite's I/O errors."""

    class Connection(sqlite3.Connection):
        def execute(self, statement, *parameters):
            if statement != "COMMIT":
                return super().execute(statement, *parameters)
            if is_committed:
                super().execute(statement)
            error = sqlite3.OperationalError("disk I/O error")
            error.sqlite_errorname, error.sqlite_errorcode = error_name, getattr(sqlite3, error_name)
            raise error

    monkeypatch.setattr(sqlite3, "connect", partial(sqlite3.connect, factory=Connection))


def test_a_save_succeeds_if_the_directory_cannot_be_synced(path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    fail_at_commit(monkeypatch, "SQLITE_IOERR_DIR_FSYNC", is_committed=True)
    Replica(path).save(MESSAGES)
    assert Replica(path).load() == MESSAGES


def test_a_save_fails_if_the_file_cannot_be_synced(path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    fail_at_commit(monkeypatch, "SQLITE_IOERR_FSYNC", is_committed=False)
    with pytest.raises(StorageError, match="cannot be written: disk I/O error") as raised:
        Replica(path).save(MESSAGES)
    assert raised.type is StorageError


def test_a_file_that_grows_while_it_is_read_is_not_taken_for_a_damaged_one(
    path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    Replica(path).save({TOPIC: b"old"})
    command = f"INSERT INTO messages VALUES ('other', zeroblob({10**6}))"

    class Connection(sqlite3.Connection):
        def execute(self, statement: str, *parameters: object) -> sqlite3.Cursor:
            if "FROM messages" in statement:
                with closing(connect(path, timeout=0, isolation_level=None)) as other, suppress(sqlite3.Error):
                    other.execute(command)  # The other process may have to wait.
            return super().execute(statement, *parameters)

    connect = sqlite3.connect
    monkeypatch.setattr(sqlite3, "connect", partial(connect, factory=Connection))
    assert Replica(path).load()[TOPIC] == b"old"


def test_a_forked_child_can_use_the_same_object(path: Path) -> None:
    replica = Replica(path)
    replica.save(MESSAGES)
    run_in_child(lambda: replica.save({TOPIC: b"child"}))
    assert replica.load()[TOPIC] == b"child"


@pytest.mark.posix
def test_a_directory_that_others_can_change_is_not_used(path: Path, caplog: pytest.LogCaptureFixture) -> None:
    Replica(path).save(MESSAGES)
    path.parent.chmod(0o777)
    assert Replica(path).load() == {}
    assert "chmod go-w" in caplog.text
    with pytest.raises(StorageError, match="chmod go-w"):
        Replica(path).save(MESSAGES)


def test_a_message_that_is_too_large_does_not_stop_the_others(path: Path) -> None:
    Replica(path).save({"large": bytes(2_000_000), TOPIC: b"small"})
    assert Replica(path).load() == {TOPIC: b"small"}


@pytest.mark.new_interpreter
def test_importing_the_replica_loads_only_the_standard_library() -> None:
    program = """
import sys
before = set(sys.modules)
import tars_settings.storage.replica
names = {name.partition(".")[0] for name in set(sys.modules) - before} - sys.stdlib_module_names
print(*names - {"_missing_stdlib_info"})  # Python 3.15 does not list this one.
"""
    command = [sys.executable, "-c", program]
    assert subprocess.run(command, check=True, capture_output=True, text=True).stdout.split() == ["tars_settings"]


def test_topics_are_listed_without_their_payloads(path: Path) -> None:
    assert Replica(path).topics() == []
    Replica(path, sync=False).save(MESSAGES)
    assert sorted(Replica(path).topics()) == sorted(MESSAGES)


def test_an_empty_file_is_an_empty_replica(path: Path, caplog: pytest.LogCaptureFixture) -> None:
    path.parent.mkdir(mode=0o700)
    path.touch()
    assert Replica(path).load() == {}
    assert (list(path.parent.iterdir()), caplog.messages) == ([path], [])


@pytest.mark.parametrize("row", ["('a', 'text')", "(x'61', x'61')", "('a', NULL)"])
def test_a_row_of_another_type_means_that_the_file_is_damaged(path: Path, row: str) -> None:
    Replica(path, sync=False).save({})
    change(path, f"INSERT INTO messages VALUES {row}")
    assert Replica(path).load() == {}
    assert [file.name for file in path.parent.iterdir()] == ["replica.db.damaged"]


def test_a_message_may_have_exactly_the_maximum_size(path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(module, "MAX_STORED_PAYLOAD_BYTES", 1000)
    Replica(path, sync=False).save({"fits": bytes(1000), "too large": bytes(1001)})
    assert Replica(path).load() == {"fits": bytes(1000)}
