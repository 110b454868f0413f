"""A check of the canaries costs the same, however many processes their pool has recycled during the stage."""

from bisect import bisect_right
from operator import attrgetter
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from tars_settings.fleet.observer.observer import Departure
from tars_settings.fleet.rollout import canaries
from tars_settings.fleet.snapshot.workers import Worker
from tars_settings.protocol.status import Refusal, Status
from tests.growth.lines import count_lines

SCOPE = "app@pool"
LOAD = (Refusal(SCOPE, 1, message="callback load"),)


def create_process(name, run):
    return Worker("app", name, Status("ready", run=str(run)))


class Pool:
    """A master and one child. It stands in for the clock, the observer and the snapshot of a stage."""

    def __init__(self):
        self._now_s = 0.0
        self._master, self._child = create_process("pool", "master"), create_process("pool~2", 0)
        self._departures = []
        pipeline = SimpleNamespace(session=SimpleNamespace(observer=self))
        plan = SimpleNamespace(service="app", changes=SimpleNamespace(values={}))
        self._stage = canaries.Canaries(pipeline, plan)
        self._stage._stages[SCOPE] = 1
        self._stage._loads.begin_stage(self._stage._monitor.begin_stage(SCOPE, self.workers(SCOPE), 0.0))

    def monotonic(self):
        return self._now_s

    def workers(self, scope):
        return [self._master, self._child]

    def departures(self, since_s):
        return self._departures[bisect_right(self._departures, since_s, key=attrgetter("at_s")) :]

    def callback_crashes(self):
        return []

    def check(self):
        return self._stage._find_new_problems(self)

    def stop_child(self, *problems):
        child = Worker("app", "pool~2", replace(self._child.status, problems=problems))
        self._departures.append(Departure(self._now_s, child, is_clean=True, is_host_online=True))

    def recycle(self):
        """Replace the child, and check the stage while the new one is loading and after it has loaded."""
        self._now_s += 1
        self.stop_child()
        loaded = create_process("pool~2", len(self._departures))
        self._child = Worker("app", "pool~2", replace(loaded.status, running=LOAD))
        assert self.check() == []
        self._child = loaded
        assert self.check() == []


@pytest.fixture
def pool(monkeypatch):
    pool = Pool()
    monkeypatch.setattr(canaries, "time", pool)
    return pool


def test_a_check_costs_no_more_after_10_000_recyclings_than_after_ten(pool):
    for _ in range(10):
        pool.recycle()
    early = count_lines(pool.recycle)
    # Compare on the way too, so that quadratic work fails early.
    for _ in range(100):
        for _ in range(100):
            pool.recycle()
        assert count_lines(pool.recycle) <= early


def test_a_departure_in_the_same_tick_of_the_clock_as_the_last_check_is_not_skipped(pool):
    pool.recycle()
    pool.stop_child("errors: many")
    assert [note.message for note in pool.check()] == ["errors: many"]
