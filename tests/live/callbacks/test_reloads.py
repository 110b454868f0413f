"""A push that takes effect at a reload gets the outcome of the callback's call. No other push is blamed for it."""

from pathlib import Path
from queue import SimpleQueue
from threading import Event

import pytest
from pydantic import model_validator

from tars_settings import Settings, join
from tests.support.waiting import wait_for_worker, wait_until
from tests.support.worker_internals import reload_and_wait, wait_for_rounds


class Api(Settings, service="api", env_file="api.env"):
    rate: int = 1
    size: int = 1
    lowest_rate: int = 0

    @model_validator(mode="after")
    def check(self):
        if self.rate < self.lowest_rate:
            raise ValueError("the rate is too low")
        return self


def divide(change):
    return change.new.size / change.new.rate


@pytest.fixture(autouse=True)
def _own_directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.mark.parametrize("obstacle", ["LOWEST_RATE=1", "RATE=5"], ids=["rejected", "overridden"])
def test_a_push_that_a_reload_lets_through_fails_with_its_callback(tars_fleet, obstacle):
    Path("api.env").write_text(obstacle)
    live = tars_fleet.join(Api)
    live.on_change(divide)
    innocent = tars_fleet.push("api", {"size": 2})
    guilty = tars_fleet.push("api", {"rate": 0}, force=True)
    assert live.current.rate != 0

    Path("api.env").write_text("")
    reload_and_wait(live)
    assert live.current.rate == 0
    wait_until(lambda: tars_fleet.follow_push("api", guilty.epoch).failed, timeout_s=10)
    assert tars_fleet.follow_push("api", innocent.epoch).is_ok
    assert tars_fleet.push("api", {"rate": 3}).is_ok
    assert not live.status.failed


def test_a_push_that_a_reload_lets_through_is_running_until_its_call_ends(fleet, operator, set_runtime):
    set_runtime(fleet.broker.url, callback_wait_s=3600)
    Path("api.env").write_text("RATE=5")
    may_return = Event()
    with join(Api) as live:
        live.on_change(lambda _: may_return.wait(60))
        wait_for_worker(operator, "api")
        epoch = operator.push("api", {"rate": 2}).epoch
        Path("api.env").write_text("")
        reload_and_wait(live)
        wait_until(lambda: operator.follow_push("api", epoch).running, timeout_s=10)
        assert not operator.follow_push("api", epoch).hidden
        may_return.set()
        wait_until(lambda: operator.follow_push("api", epoch).is_ok)


def test_a_failure_on_a_local_value_is_a_problem_that_blames_no_push(tars_fleet):
    live = tars_fleet.join(Api)
    live.on_change(divide)
    epoch = tars_fleet.push("api", {"size": 2}).epoch
    Path("api.env").write_text("RATE=0")
    reload_and_wait(live)
    wait_until(lambda: live.status.problems)
    tars_fleet.settle()
    assert "ZeroDivisionError" in tars_fleet.workers("api")[0].status.problems[0]
    assert not tars_fleet.follow_push("api", epoch).failed


@pytest.mark.parametrize("rate", [2, 0], ids=["succeeds", "fails"])
def test_a_push_gets_its_outcome_although_reloads_keep_the_callback_busy(fleet, operator, set_runtime, rate):
    set_runtime(fleet.broker.url, callback_wait_s=0.01)
    begun, may_return = SimpleQueue(), SimpleQueue()

    def load(change):
        begun.put(change.new.rate)
        may_return.get(timeout=60)
        divide(change)

    def reload_size(size):
        Path("api.env").write_text(f"SIZE={size}")
        reload_and_wait(live)

    with join(Api) as live:
        live.on_change(load)
        wait_for_worker(operator, "api")
        reload_size(2)
        assert begun.get(timeout=60) == 1
        epoch = operator.push("api", {"rate": rate}).epoch
        for size in (3, 4):
            wait_for_rounds(live, operator)
            assert operator.follow_push("api", epoch).running
            reload_size(size)
            may_return.put(None)
            assert begun.get(timeout=60) == rate
        wait_until(lambda: not operator.follow_push("api", epoch).running, timeout_s=10)
        assert operator.follow_push("api", epoch).is_ok == (rate != 0)
        may_return.put(None)
