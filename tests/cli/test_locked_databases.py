"""A brief lock on a host's database raises no alarm, and a lasting one is named."""

import sqlite3
from contextlib import ExitStack, closing, contextmanager
from unittest.mock import patch

import pytest

from tars_settings.connection import saver
from tars_settings.connection.saver import Saver
from tars_settings.fleet.credentials.credentials import MESSAGES_FILE
from tars_settings.live.worker import LocalWorker
from tars_settings.storage import replica
from tars_settings.storage.replica import Replica
from tests.support.slow_loads import Stt
from tests.support.waiting import wait_until

LOCKED = "cannot be written: database is locked"


@pytest.fixture(autouse=True)
def _short_waits_for_locks(monkeypatch):
    monkeypatch.setattr(replica, "BUSY_TIMEOUT_S", 0.01)
    monkeypatch.setattr(saver, "LOCK_RETRY_S", 0.01)


@pytest.fixture
def cache(ann, join, tmp_path):
    """The database of a running worker."""
    join("board", Stt)
    wait_until(lambda: list(tmp_path.glob("worker-board/*/replica.db")))
    return next(tmp_path.glob("worker-board/*/replica.db"))


@contextmanager
def locked(*paths):
    """Hold the write lock of these databases, as a process does while it commits to a slow disk."""
    with ExitStack() as stack:
        for path in paths:
            connection = stack.enter_context(closing(sqlite3.connect(path, isolation_level=None, timeout=30)))
            connection.execute("BEGIN IMMEDIATE")
        yield


def test_a_worker_stays_healthy_while_another_process_saves_and_then_saves_too(ann, cache, monkeypatch):
    problems, save = [], Saver.save

    def save_and_record(self, *arguments):
        save(self, *arguments)
        problems.append(self.problem)

    # Scale the real grace period, so that a busy machine cannot use it up.
    monkeypatch.setattr(LocalWorker, "lock_grace_s", 100 * LocalWorker.lock_grace_s)
    with locked(cache):
        ann.type("push", "stt", "beam=2")
        with patch.object(Saver, "save", save_and_record):
            wait_until(lambda: problems)
        assert not any(problems)
        ann.type("status")
    wait_until(lambda: any("/stt/" in topic for topic in Replica(cache).topics()))


def test_a_worker_reports_a_lasting_lock_and_still_applies_pushes(ann, cache, monkeypatch):
    monkeypatch.setattr(LocalWorker, "lock_grace_s", 0.05)
    with locked(cache):
        assert ann.read("push", "stt", "beam=2")["applied"] == ["stt@board"]
        wait_until(lambda: LOCKED in ann.run("status").stdout)
        ann.type("status", exit_code=1)


def test_a_push_names_a_locked_database_at_once(ann, cache):
    with locked(*ann.state_dir.rglob(MESSAGES_FILE)):
        assert f"{MESSAGES_FILE} {LOCKED}" in ann.type("push", "stt", "beam=2")


def test_a_push_is_saved_although_the_archive_is_locked(ann, broker, join):
    with join("board", Stt):
        ann.type("push", "stt", "beam=1")
    # About every tenth push writes to the archive.
    beams = iter(range(2, 100))
    while not (archives := list(ann.state_dir.glob("*/log/*.db"))):
        ann.type("push", "stt", f"beam={next(beams)}")
    with locked(*archives):
        last = next(beam for beam in beams if LOCKED in ann.type("push", "stt", f"beam={beam}"))
    broker.restart(empty=True)
    ann.run("status")
    assert join("new", Stt).current.beam == last
