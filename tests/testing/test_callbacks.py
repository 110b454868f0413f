"""In the in-memory fleet, a callback fails a push only by raising."""

import asyncio
from threading import Event

import pytest

from tars_settings import Fleet, Settings, join
from tars_settings.testing import InMemoryFleet
from tests.support.waiting import wait_until


class Api(Settings, service="api"):
    rate: int = 1


def divide(change):
    return 1 / change.new.rate


@pytest.fixture
def may_return():
    yield (event := Event())
    event.set()


def test_a_callback_that_raises_fails_the_push(tars_fleet):
    tars_fleet.join(Api).on_change(divide)
    result = tars_fleet.push("api", {"rate": 0})
    assert [failure.message for failure in result.failed] == ["callback divide raised ZeroDivisionError"]
    assert tars_fleet.roll_back("api").is_ok


def test_a_coroutine_that_raises_fails_a_push_from_another_thread(tars_fleet):
    async def reconnect(change):
        divide(change)

    async def main():
        tars_fleet.join(Api).on_change(reconnect)
        return await asyncio.to_thread(tars_fleet.push, "api", {"rate": 0})

    assert asyncio.run(main()).failed


@pytest.mark.parametrize("manual_clock", [False, True])
def test_a_blocked_callback_fails_no_push(manual_clock, may_return):
    with InMemoryFleet(manual_clock=manual_clock) as fleet, Fleet() as applications_own:
        fleet.join(Api).on_change(lambda _: may_return.wait())
        result = fleet.push("api", {"rate": 2}, timeout_s=10)
        assert result.is_ok
        assert fleet.follow_push("api", result.epoch).is_ok
        assert applications_own.push("api", {"rate": 3}, timeout_s=10).is_ok


def test_a_push_that_blocks_the_loop_of_a_coroutine_succeeds(tars_fleet):
    async def main():
        changes = asyncio.Queue()
        async with join(Api) as live:
            live.on_change(changes.put)
            assert tars_fleet.push("api", {"rate": 2}, timeout_s=10).is_ok
            return await asyncio.wait_for(changes.get(), 30)

    assert asyncio.run(main()).new.rate == 2


def test_a_coroutine_without_an_event_loop_is_a_problem_but_fails_no_push(tars_fleet):
    live = tars_fleet.join(Api)
    live.on_change(asyncio.sleep)
    assert tars_fleet.push("api", {"rate": 2}).is_ok
    wait_until(lambda: live.status.problems)


def test_advance_waits_for_a_status_that_a_callback_holds_back(tars_fleet, may_return):
    live = tars_fleet.join(Api)
    live.on_change(lambda change: change.new.rate == 1 and may_return.wait())
    live.on_change(lambda change: 1 / (change.new.rate - 1))
    tars_fleet.push("api", {"rate": 2}, for_s=60)
    tars_fleet.advance(61)
    assert "ZeroDivisionError" in str(tars_fleet.workers("api")[0].status.problems)


@pytest.mark.parametrize("outcome", ["fails", "blocks"])
def test_a_call_of_an_earlier_test_does_not_reach_the_next(may_return, outcome):
    live, rates = join(Api), []

    def load(change):
        rates.append(change.new.rate)
        if outcome == "fails" and change.new.rate != 3:
            raise OSError
        if change.new.rate == 2:
            may_return.wait()

    live.on_change(load)
    with InMemoryFleet() as fleet, live:
        fleet.push("api", {"rate": 2})
        fleet.push("api", {"rate": 1})
    with InMemoryFleet() as fleet, live:
        fleet.settle()
        assert not live.status.problems
        fleet.push("api", {"rate": 3})
        wait_until(lambda: 3 in rates, 10)
