"""A host owes the call of a process that has exited cleanly in the middle of it."""

import pytest

from tars_settings.fleet.observer.observer import Departure
from tars_settings.fleet.push.callbacks import update_calls
from tars_settings.fleet.push.handover import SETTLE_S, HandoverTracker
from tars_settings.fleet.push.result import PushResult, WorkerKey
from tars_settings.fleet.snapshot.workers import Worker
from tars_settings.protocol.status import Refusal, Status

RECONNECT_WAIT_S = 3
GRACE_S = RECONNECT_WAIT_S + SETTLE_S
CALLS = (Refusal("stt", 1, message="callback load"),)
LOAD = WorkerKey("stt@board", "", "callback load")


def process(name, run, **status):
    return Worker("stt", name, Status("ready", run=run, **status))


EXITS = [Departure(0.0, process("board", "old", running=CALLS), is_clean=True)]


@pytest.fixture
def tracker():
    return HandoverTracker(lambda push: push == ("stt", 1), RECONNECT_WAIT_S)


def test_a_host_without_a_process_is_awaited_only_for_the_grace_period(tracker):
    result = PushResult("stt", 1, is_stored=True, applied=(LOAD.worker,), running=(LOAD,))
    latest = PushResult("stt", 1, is_stored=True, applied=(LOAD.worker,))
    result = update_calls(result, latest, tracker.update([], EXITS, GRACE_S - 1))
    assert (result.is_ok, result.applied) == (False, ())
    result = update_calls(result, latest, tracker.update([], EXITS, GRACE_S))
    assert (result.is_ok, result.applied) == (True, ())
    assert result.summary == "0 of 1 worker applied it, 1 offline with an unfinished callback"


def test_an_idle_successor_counts_only_once_it_has_had_time_to_begin_a_load(tracker):
    idle = [process("board", "new")]
    assert tracker.update(idle, EXITS, 5).owed == [LOAD]
    assert tracker.update(idle, EXITS, 4 + SETTLE_S).owed == [LOAD]
    settled = tracker.update(idle, EXITS, 5 + SETTLE_S)
    assert (settled.owed, settled.finished) == ([], {"stt@board"})


def test_a_caller_that_first_looks_long_after_the_exit_does_not_wait(tracker):
    assert tracker.update([process("board", "new")], EXITS, 50).finished == {"stt@board"}


def test_a_starting_process_does_not_end_the_wait_for_one_that_is_loading(tracker):
    assert tracker.update([process("board", "new", running=CALLS), process("board~2", "newer")], EXITS, 50).owed


def test_a_successor_with_another_name_is_awaited_and_then_counted(tracker):
    result = PushResult("stt", 1, is_stored=True, applied=(LOAD.worker,), running=(LOAD,))
    latest = PushResult("stt", 1, is_stored=True, applied=("stt@board", "stt@board~2"))
    result = update_calls(result, latest, tracker.update([process("board~2", "new", running=CALLS)], EXITS, 1))
    assert [call.worker for call in result.running] == ["stt@board~2"]
    loaded = [process("board~2", "new"), process("board~3", "newer", running=CALLS)]
    result = update_calls(result, latest, tracker.update(loaded, EXITS, 2))
    assert (result.is_ok, result.applied, result.notes) == (True, ("stt@board~2",), [])


def test_a_load_on_another_host_does_not_count(tracker):
    tracker.update([process("hall", "other", running=CALLS)], EXITS, 1)
    assert tracker.update([process("hall", "other")], EXITS, 2).owed == [LOAD]


def test_a_failed_call_ends_the_wait_and_is_no_load(tracker):
    tracker.update([process("board", "new", running=CALLS)], EXITS, 1)
    for now_s in (2, 50):
        handover = tracker.update([process("board", "new", failed=CALLS)], EXITS, now_s)
        assert (handover.owed, handover.finished) == ([], set())
