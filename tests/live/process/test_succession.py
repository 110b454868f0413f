"""An additional process takes the name of its host's first process once that has left without a crash."""

import math
import os
import signal
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path
from unittest.mock import Mock

import pytest

from tars_settings import Fleet, Live, Settings, join
from tars_settings.live.process.succession import Succession
from tars_settings.storage import process_number
from tars_settings.storage.process_number import ProcessNumber, claim_process_number
from tars_settings.testing import InMemoryFleet
from tests.support.fleets import BrokerFleet, WorkerProcess
from tests.support.processes import fork
from tests.support.waiting import wait_until
from tests.support.worker_internals import get_next_timer_s

Start = Callable[[], ProcessNumber]
LOST = ("the connection was lost",)


class Api(Settings, service="api"):
    rate: int = 1


@pytest.fixture
def start(tmp_path: Path) -> Iterator[Start]:
    with ExitStack() as stack:

        def start() -> ProcessNumber:
            process = claim_process_number(tmp_path, "api")
            stack.callback(process.release)
            process.record_start()
            return process

        yield start


def close(process: ProcessNumber) -> None:
    process.record_exit()
    process.release()


@pytest.mark.parametrize("record", [ProcessNumber.record_exit, ProcessNumber.record_stop])
def test_one_process_takes_number_1_after_it_has_been_free_for_five_seconds(
    start: Start, record: Callable[[ProcessNumber], None]
) -> None:
    first, second, third = start(), Succession(start(), 0), Succession(start(), 0)
    record(first)
    first.release()
    assert [second.poll(5), third.poll(5), second.poll(9.9)] == [None, None, None]
    taken = second.poll(10)
    assert taken
    assert (taken.number, third.poll(10), start().number) == (1, None, 4)
    taken.release()


@pytest.mark.parametrize("is_killed", [True, False])
def test_the_number_of_a_crashed_process_is_not_taken(start: Start, is_killed: bool) -> None:
    first, second = start(), Succession(start(), 0)
    if not is_killed:
        first.record_crash(1)
    first.release()
    assert [second.poll(now_s) for now_s in (5, 10, 15)] == [None] * 3


def test_recycling_renames_nobody_although_each_check_finds_the_number_free(start: Start, tmp_path: Path) -> None:
    first, second = start(), Succession(start(), 0)
    for now_s in range(5, 30, 5):
        close(first)
        os.utime(tmp_path / "api~1.lock", (now_s, now_s))
        assert second.poll(now_s) is None
        first = start()
        assert first.number == 1


def test_a_check_takes_no_lock_that_a_starting_process_could_run_into(
    start: Start, monkeypatch: pytest.MonkeyPatch
) -> None:
    first, second = start(), Succession(start(), 0)
    monkeypatch.setattr(process_number, "try_to_lock", try_to_lock := Mock())
    for now_s in (5, 10):
        second.poll(now_s)
    close(first)
    second.poll(15)
    assert not try_to_lock.called


@pytest.mark.posix
def test_nothing_is_taken_in_a_directory_that_was_replaced(start: Start, tmp_path: Path) -> None:
    first, second = start(), Succession(start(), 0)
    close(first)
    (tmp_path / "api~2.lock").unlink()
    assert [second.poll(5), second.poll(10)] == [None, None]


def test_the_first_process_checks_nothing(start: Start) -> None:
    assert Succession(start(), 0).next_s == math.inf


def names(fleet: Fleet) -> list[tuple[str, bool, tuple[str, ...]]]:
    return [(worker.process, worker.is_online, worker.status.problems) for worker in fleet.workers("api")]


@pytest.fixture
def pair(short_waits: None) -> Iterator[tuple[InMemoryFleet, Live[Api], Live[Api]]]:
    """Two workers on one host. Different groups keep them from sharing a connection."""

    class Other(Api, service="api"):
        pass

    with InMemoryFleet(manual_clock=True) as fleet:
        yield fleet, fleet.join(Api, groups=["old"]), fleet.join(Other)


def test_the_survivor_has_only_the_first_name_and_reports_its_crash(
    pair: tuple[InMemoryFleet, Live[Api], Live[Api]],
) -> None:
    fleet, old, new = pair
    fleet.advance(20)
    fleet.advance(20)
    assert get_next_timer_s(new) == 5
    old.close()
    fleet.advance(5)
    assert names(fleet) == [("test~2", True, ())]
    fleet.advance(5)
    wait_until(lambda: names(fleet) == [("test", True, ())])
    assert fleet.ask(fleet.workers("api")).keys() == {"api@test"}
    new.__exit__(ValueError, ValueError(), None)
    wait_until(lambda: names(fleet) == [("test", False, ("exited with ValueError",))])


def test_the_survivor_does_not_erase_a_crash_report(pair: tuple[InMemoryFleet, Live[Api], Live[Api]]) -> None:
    fleet, old, _ = pair
    fleet.advance(3600)
    old.__exit__(ValueError, ValueError(), None)
    for _ in range(3):
        fleet.advance(5)
    assert names(fleet) == [("test", False, ("exited with ValueError",)), ("test~2", True, ())]


def test_a_renamed_process_keeps_its_number_from_a_third_one_after_a_crash(
    pair: tuple[InMemoryFleet, Live[Api], Live[Api]],
) -> None:
    fleet, old, new = pair
    fleet.advance(3600)
    third = claim_process_number(Path(os.environ["TARS_SETTINGS_STATE_DIR"]), "api@test")
    old.close()
    fleet.advance(5)
    fleet.advance(5)
    new.__exit__(ValueError, ValueError(), None)
    fleet.settle()
    assert third.find_vacancy() is None
    third.release()


def test_a_process_that_never_closes_its_settings_frees_its_number(tars_fleet: InMemoryFleet) -> None:
    live = tars_fleet.join(Api)
    second = claim_process_number(Path(os.environ["TARS_SETTINGS_STATE_DIR"]), "api@test")
    live.latest_run.worker.client.close()  # As the library's `atexit` handler does.
    wait_until(lambda: second.find_vacancy() is not None)
    second.release()


@pytest.mark.posix
def test_a_killed_child_that_had_number_1_does_not_free_it(fleet: BrokerFleet) -> None:
    first = claim_process_number(fleet.state_dir(), "api@pi-3")
    with join(Api):
        close(first)
        os.waitpid(fork(lambda: os.kill(os.getpid(), signal.SIGKILL)), 0)
        assert (fleet.state_dir() / "api@pi-3~1.lock").read_bytes() == b"started"


@pytest.mark.release
def test_a_host_that_dies_after_an_overlapping_restart_is_reported(
    operator: Fleet, start_worker: Callable[..., WorkerProcess]
) -> None:
    old = start_worker(Api)
    wait_until(operator.workers)
    new = start_worker(Api)
    wait_until(lambda: len(names(operator)) == 2)
    old.stop()
    wait_until(lambda: names(operator) == [("pi-3", True, ())], 60)
    new.kill()
    wait_until(lambda: names(operator) == [("pi-3", False, LOST)])
