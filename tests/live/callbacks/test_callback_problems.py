"""Operators see a callback that hangs or fails, and see it recover."""

import asyncio
import sys
import threading
from queue import Queue

import pytest

from tars_settings import Change, Fleet, Settings
from tars_settings.live.callbacks import callback as callback_module
from tars_settings.testing import InMemoryFleet
from tests.support.waiting import wait_until


class Api(Settings, service="api"):
    rate: int = 1


def reported(fleet: Fleet) -> str:
    (worker,) = fleet.workers("api")
    return "".join(worker.status.problems)


@pytest.fixture
def short_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(callback_module, "MAX_CALL_S", 0.01)


@pytest.mark.usefixtures("short_limit")
def test_a_callback_that_hangs_is_a_problem_until_it_returns(tars_fleet: InMemoryFleet) -> None:
    may_return = threading.Event()
    tars_fleet.join(Api).on_change(lambda _: may_return.wait())
    tars_fleet.push("api", {"rate": 2})
    wait_until(lambda: "has been running for more than" in reported(tars_fleet))
    may_return.set()
    wait_until(lambda: not reported(tars_fleet))


@pytest.mark.usefixtures("short_limit")
def test_a_coroutine_that_hangs_is_a_problem_until_it_returns(tars_fleet: InMemoryFleet) -> None:
    live = tars_fleet.join(Api)

    async def main() -> None:
        may_return = asyncio.Event()
        live.on_change(lambda _: may_return.wait())
        tars_fleet.push("api", {"rate": 2})
        await asyncio.to_thread(wait_until, lambda: "has been running for more than" in reported(tars_fleet))
        may_return.set()
        await asyncio.to_thread(wait_until, lambda: not reported(tars_fleet))

    asyncio.run(main())


def test_a_callback_that_calls_sys_exit_is_a_problem_and_runs_again(tars_fleet: InMemoryFleet) -> None:
    tars_fleet.join(Api).on_change(lambda change: change.new.rate == 2 and sys.exit("sesame"))
    tars_fleet.push("api", {"rate": 2})
    wait_until(lambda: "failed with SystemExit" in reported(tars_fleet))
    tars_fleet.push("api", {"rate": 3})
    wait_until(lambda: not reported(tars_fleet))


def test_a_failure_and_a_recovery_are_reported_without_batching() -> None:
    divisors = Queue[int]()

    def divide(change: Change[Api]) -> float:
        return change.new.rate / divisors.get()

    with InMemoryFleet(manual_clock=True) as fleet:  # A batching delay never ends on this clock.
        fleet.join(Api).on_change(divide)
        fleet.push("api", {"rate": 2})
        divisors.put(0)
        wait_until(lambda: "failed with ZeroDivisionError" in reported(fleet))
        fleet.push("api", {"rate": 3})
        divisors.put(1)
        wait_until(lambda: not reported(fleet))


def test_a_lambda_that_recovers_does_not_clear_the_problem_of_another(tars_fleet):
    live = tars_fleet.join(Api)
    live.on_change(lambda change: 1 / (change.new.rate - 2))
    live.on_change(lambda _: int("x"))
    tars_fleet.push("api", {"rate": 2})
    wait_until(lambda: len(live.status.problems) == 2)
    tars_fleet.push("api", {"rate": 3})
    wait_until(lambda: "ZeroDivisionError" not in reported(tars_fleet) and "ValueError" in reported(tars_fleet))
