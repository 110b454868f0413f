"""What the lock file of a process number records, and how long a lock is held."""

import errno
import os
import time
from unittest.mock import Mock

import pytest

from tars_settings.storage import locks, process_number
from tars_settings.storage.locks import exclusive
from tars_settings.storage.process_number import MAX_RESTART_S, ProcessNumber, Record, claim_process_number


def run(directory, *, is_clean):
    """Start and end a process. Return whether it found that its predecessor had crashed."""
    process = claim_process_number(directory, "stt")
    has_crashed = process.record_start() is Record.STARTED
    if is_clean:
        process.record_exit()
    process.release()
    return has_crashed


def test_only_a_start_without_a_recorded_exit_counts_as_a_crash(tmp_path):
    assert [run(tmp_path, is_clean=it) for it in (True, False, True, True)] == [False, False, True, False]


@pytest.mark.parametrize(("age", "is_recent"), [(0.5, True), (-0.5, True), (1.5, False), (-1.5, False)])
def test_a_crash_counts_only_near_the_start_even_if_the_clock_was_set_back(tmp_path, age, is_recent):
    run(tmp_path, is_clean=False)
    [path] = tmp_path.iterdir()
    os.utime(path, (time.time() - age * MAX_RESTART_S,) * 2)
    assert run(tmp_path, is_clean=True) is is_recent


def crash(directory):
    process = claim_process_number(directory, "stt")
    count = process.count_crashes()
    process.record_start()
    process.record_crash(count + 1)
    process.release()
    return count


def test_the_record_of_an_exception_does_not_expire(tmp_path):
    crash(tmp_path)
    [path] = tmp_path.iterdir()
    os.utime(path, (time.time() - 86_400,) * 2)
    process = claim_process_number(tmp_path, "stt")
    assert process.record_start() is Record.CRASHED
    process.release()


def test_crashes_are_counted_until_a_process_ends_in_another_way(tmp_path):
    assert [crash(tmp_path) for _ in range(12)] == list(range(12))
    run(tmp_path, is_clean=False)
    assert crash(tmp_path) == 0


@pytest.mark.parametrize("record", [b"", b"started", b"started 2", b"crashed ", b"crashed -2", b"2", b"\xff" * 9000])
def test_a_record_of_an_older_version_or_a_corrupt_one_counts_no_crash(tmp_path, record):
    """An older version writes `started` over the beginning of the record."""
    (tmp_path / "stt~1.lock").write_bytes(record)
    assert [crash(tmp_path), crash(tmp_path)] == [0, 1]


def test_after_a_crash_the_file_is_not_empty_and_has_the_time_of_the_start(tmp_path):
    """That is all that older versions read."""
    process = claim_process_number(tmp_path, "stt")
    process.record_start()
    [path] = tmp_path.iterdir()
    os.utime(path, (1_000_000, 1_000_000))
    process.record_crash(1)
    process.release()
    assert (path.stat().st_size > 0, path.stat().st_mtime) == (True, 1_000_000)


def test_a_number_without_a_usable_lock_file_records_nothing(tmp_path):
    (path := tmp_path / "lock").write_text("started")
    for process in (ProcessNumber(7, None), ProcessNumber(7, os.open(path, os.O_RDONLY))):
        assert process.record_start() is None
        process.record_exit()
        assert process.is_deleted() is False
        process.release()


@pytest.mark.posix
def test_a_process_notices_that_its_lock_file_was_deleted(tmp_path):
    process = claim_process_number(tmp_path, "stt")
    assert not process.is_deleted()
    next(tmp_path.iterdir()).unlink()
    assert process.is_deleted()
    process.release()


@pytest.fixture
def clock(monkeypatch):
    """A clock for the locks that moves only when they sleep."""
    clock = Mock()
    clock.monotonic.side_effect = lambda: (
        sum(it.args[0] for it in clock.sleep.mock_calls) + clock.monotonic.call_count / 1e4
    )
    monkeypatch.setattr(locks, "time", clock)
    return clock


@pytest.fixture
def descriptors(monkeypatch):
    """The descriptors that the locks have opened and not closed."""
    opened = []

    def open_file(*arguments):
        opened.append(os.open(*arguments))
        return opened[-1]

    def close(descriptor):
        opened.remove(descriptor)
        os.close(descriptor)

    monkeypatch.setattr(locks, "os", Mock(wraps=os, open=open_file, close=close, O_RDWR=os.O_RDWR, O_CREAT=os.O_CREAT))
    return opened


def test_a_held_lock_delays_others_until_their_timeout(tmp_path, clock, descriptors):
    path = tmp_path / "new" / "lock"
    with exclusive(path, 1):
        assert not clock.sleep.called
        with exclusive(path, 1):
            assert clock.sleep.called
            assert clock.monotonic() == pytest.approx(1, abs=0.1)
    assert descriptors == []


@pytest.mark.posix
def test_a_lock_ends_with_its_block_although_a_child_shares_the_descriptor(tmp_path, clock, descriptors):
    with exclusive(tmp_path / "lock", 1):
        inherited = os.dup(descriptors[0])
    with exclusive(tmp_path / "lock", 1):
        os.close(inherited)
    assert not clock.sleep.called


@pytest.mark.posix
def test_a_file_system_without_locks_delays_nobody(tmp_path, monkeypatch, clock, descriptors):
    monkeypatch.setattr("fcntl.flock", Mock(side_effect=OSError(errno.ENOLCK, "No locks available")))
    with exclusive(tmp_path / "lock", 1):
        assert claim_process_number(tmp_path, "stt").number == os.getpid()
    assert (clock.sleep.called, descriptors) == (False, [])


def test_the_highest_number_is_used_before_the_process_id(tmp_path, monkeypatch):
    monkeypatch.setattr(process_number, "MAX_PROCESSES", 2)
    processes = [claim_process_number(tmp_path / "new", "stt") for _ in range(3)]
    assert [process.number for process in processes] == [1, 2, os.getpid()]
    for process in processes:
        process.release()
