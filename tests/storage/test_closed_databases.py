"""No SQLite connection is left to the garbage collector, which warns about it."""

import resource
import sqlite3
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import partial

import pytest

from tars_settings import Settings, fetch, join
from tars_settings.errors import StorageError
from tars_settings.storage.last_known_good import LastKnownGood
from tars_settings.storage.replica import Replica
from tests.support.processes import run_in_child
from tests.support.waiting import wait_until

KEY = b"k" * 32


class WebSettings(Settings, service="web"):
    volume: int = 5


@pytest.fixture
def unclosed(monkeypatch):
    """The connections that were opened in this test and have not been closed."""
    connections = set()
    earlier_threads = set(threading.enumerate()) - {threading.current_thread()}  # They can still be saving.

    class Connection(sqlite3.Connection):
        def __init__(self, *arguments, **options):
            super().__init__(*arguments, **options)
            if threading.current_thread() not in earlier_threads:
                connections.add(self)

        def close(self):
            super().close()
            connections.discard(self)

    monkeypatch.setattr(sqlite3, "connect", partial(sqlite3.connect, factory=Connection))
    return connections


def test_a_thread_that_saves_last_known_good_values_leaves_no_connection(unclosed, tmp_path):
    with closing(LastKnownGood(tmp_path / "saved", [KEY])) as store:
        for content in (b"first", b"second"):
            with ThreadPoolExecutor() as pool:
                pool.submit(store.save, "web", content).result()
            assert store.load("web") == content
            assert not unclosed


@pytest.mark.posix
def test_a_full_disk_leaves_no_connection(unclosed, tmp_path):
    def save_on_a_full_disk():
        resource.setrlimit(resource.RLIMIT_FSIZE, (10_000, 10_000))
        with pytest.raises(StorageError):
            LastKnownGood(tmp_path / "saved", [KEY]).save("web", b"content")
        with pytest.raises(StorageError):
            Replica(tmp_path / "replica.db").save({"topic": bytes(20_000)})
        assert not unclosed

    run_in_child(save_on_a_full_disk)


def test_a_corrupt_replica_leaves_no_connection(unclosed, tmp_path):
    path = tmp_path / "replica.db"
    path.write_bytes(b"garbage" * 1000)
    assert Replica(path).load() == {}
    assert not unclosed


@pytest.mark.posix
def test_an_operator_a_script_and_a_worker_that_forks_leave_no_connection(unclosed, fleet):
    with fleet.operator() as operator, join(WebSettings) as live:
        operator.push("web", {"volume": 6}, force=True)
        wait_until(lambda: live.current.volume == 6 and list(fleet.state_dir().rglob("*.cache")))
        run_in_child(live.close)
        operator.push("web", {"volume": 7}, force=True)
        assert fetch(WebSettings, 30).volume == 7
    wait_until(lambda: not unclosed)
