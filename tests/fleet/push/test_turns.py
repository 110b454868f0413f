"""Threads that share a `Fleet` take turns to publish, even without the lock file."""

import pytest

from tars_settings import ConflictError, Fleet, Settings
from tests.support.processes import run_in_child
from tests.support.turns import Turns
from tests.support.waiting import wait_until


class App(Settings, service="app"):
    a: int = 0
    b: int = 0


@pytest.fixture
def shared(tars_fleet):
    """A plain `Fleet`, whose pushes do not wait for the in-memory fleet to settle."""
    with Fleet() as fleet:
        yield fleet


@pytest.fixture
def turns(shared):
    turns = Turns(shared)
    with turns.installed():
        yield turns


def test_a_rollback_of_one_threads_push_keeps_the_push_of_another(tars_fleet, shared, turns):
    live = tars_fleet.join(App)
    first, second = turns.start({"a": 1}), turns.start({"b": 1})
    assert [first.finish().epoch, second.finish().epoch] == [1, 2]
    shared.roll_back("app", 1)
    tars_fleet.settle()
    assert (live.current.a, live.current.b) == (0, 1)


def test_only_one_of_several_swaps_from_one_revision_is_published(shared, turns):
    first, *others = [turns.start({"a": value}, expect_epoch=0) for value in (1, 2, 3)]
    assert first.finish().is_ok
    for other in others:
        with pytest.raises(ConflictError):
            other.finish()
    assert [push.values for push in shared.history("app")] == [{"a": 1}]


def test_an_expired_turn_passes_to_only_one_thread(turns):
    turns.start({"a": 1})
    waiting = [turns.start({"b": 1}), turns.start({"b": 2})]
    turns.expire()
    wait_until(lambda: all(push.has_revision.is_set() or push.waits > 1 for push in waiting))
    assert sorted(push.has_revision.is_set() for push in waiting) == [False, True]


def test_a_thread_whose_turn_has_expired_does_not_end_the_next_turn(turns):
    stuck = turns.start({"a": 1})
    turns.expire()
    assert turns.start({"b": 1}).has_revision.is_set()
    stuck.finish()
    assert not turns.start({"b": 2}).has_revision.is_set()


def test_a_blocked_on_progress_does_not_keep_a_rollout_from_aborting(tars_fleet, shared, turns):
    live = tars_fleet.join(App, groups=["canary"])

    def interrupt(_):
        turns.start({"b": 1})
        turns.expire()
        raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        shared.roll_out("app", {"a": 1}, canary="canary", on_progress=interrupt)
    tars_fleet.settle()
    assert live.current.a == 0


def test_ctrl_c_ends_the_turn(shared, turns):
    def interrupt(_):
        raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        shared.push("app", {"a": 1}, force=True, on_progress=interrupt)
    assert turns.start({"b": 1}).has_revision.is_set()


@pytest.mark.filterwarnings("ignore:.*use of fork:DeprecationWarning")
def test_a_forked_child_does_not_wait_for_a_thread_of_its_parent(shared, turns):
    def push():
        assert shared.push("app", {"b": 1}, force=True).is_stored

    turns.start({"a": 1})
    run_in_child(push)
