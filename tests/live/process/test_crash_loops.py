"""A worker that exceptions keep ending reports a problem, also while it runs."""

import subprocess
import sys
from collections.abc import Iterator
from contextlib import suppress

import pytest

from tars_settings import Fleet, Settings, join
from tars_settings.testing import InMemoryFleet
from tests.support.fleets import BrokerFleet
from tests.support.pools import add_process
from tests.support.processes import run_in_child
from tests.support.waiting import wait_until
from tests.support.worker_internals import get_next_timer_s
from tests.support.worker_mishaps import stop_completely

PROGRAM = """
import os, signal
from tars_settings import Settings, join

class Api(Settings, service="api"):
    rate: int = 1

assert join(Api).start().wait_until_ready(30)
"""


class Api(Settings, service="api"):
    rate: int = 1


@pytest.fixture
def memory() -> Iterator[InMemoryFleet]:
    with InMemoryFleet(manual_clock=True) as fleet:
        yield fleet


def run(fleet: InMemoryFleet, error: BaseException | None, after_s: float = 0) -> None:
    with suppress(ValueError, KeyboardInterrupt), join(Api) as live:
        live.wait_until_ready()
        fleet.advance(after_s)
        if error:
            raise error
    fleet.settle()


def problems(fleet: Fleet) -> list[str]:
    """Return the only worker's problems without their advice. The metrics count the same list."""
    (worker,) = fleet.workers("api")
    return [problem.partition(":")[0] for problem in fleet.find_problems(worker)]


def test_from_the_second_crash_there_is_a_problem_without_a_break(memory: InMemoryFleet) -> None:
    run(memory, ValueError(), after_s=599)
    run(memory, ValueError(), after_s=599)
    for _ in range(3):
        memory.advance(300)
        assert problems(memory) == ["exited with ValueError"]
        with suppress(ValueError), join(Api) as live:
            assert problems(memory)
            live.wait_until_ready()
            memory.advance(599)
            assert problems(memory) == ["crashed at its last two starts"]
            raise ValueError


@pytest.mark.parametrize(
    "runs",
    [
        pytest.param([(ValueError(), 0)], id="one crash"),
        pytest.param([(ValueError(), 600), (ValueError(), 0)], id="the first is late"),
        pytest.param([(ValueError(), 0), (ValueError(), 0), (ValueError(), 600)], id="the last is late"),
        pytest.param([(ValueError(), 0), (None, 0), (ValueError(), 0)], id="not in a row"),
        pytest.param([(ValueError(), 0), (ValueError(), 0), (None, 0)], id="restarted since"),
        pytest.param([(KeyboardInterrupt(), 0)] * 3, id="Ctrl-C"),
    ],
)
def test_other_histories_are_no_problem(memory: InMemoryFleet, runs: list[tuple[BaseException | None, int]]) -> None:
    for error, after_s in runs:
        run(memory, error, after_s)
    memory.join(Api)
    assert problems(memory) == []


def test_an_idle_worker_wakes_up_once_to_clear_the_problem(memory: InMemoryFleet) -> None:
    run(memory, ValueError())
    run(memory, ValueError())
    live = memory.join(Api)
    for seconds in (590, 9):  # The first step causes a status, and the second its read-back.
        memory.advance(seconds)
    assert get_next_timer_s(live) == 1
    memory.advance(1)
    assert problems(memory) == []
    assert get_next_timer_s(live) > 0


@pytest.mark.parametrize(
    ("code", "is_loop"),
    [
        ("1 / 0", True),
        pytest.param("", False, id="no close"),
        pytest.param("os.kill(os.getpid(), signal.SIGTERM)", False, marks=pytest.mark.release),
    ],
)
def test_without_close_only_exceptions_count(fleet: BrokerFleet, code: str, is_loop: bool) -> None:
    for _ in range(2):
        subprocess.run([sys.executable, "-c", PROGRAM + code], check=False)
    with join(Api) as live:
        assert ("last two starts" in str(live.status.problems)) is is_loop


def test_crashes_count_while_the_broker_is_down(fleet: BrokerFleet) -> None:
    fleet.broker.kill()
    for _ in range(2):
        with suppress(ValueError), join(Api) as live:
            raise ValueError
        stop_completely(live)
    with join(Api) as live:
        assert "last two starts" in str(live.status.problems)


@pytest.mark.posix
def test_a_forked_child_does_not_repeat_the_problem_of_its_parent(fleet: BrokerFleet) -> None:
    for _ in range(2):
        with suppress(ValueError), join(Api) as live:
            raise ValueError
        stop_completely(live)
    with join(Api) as live:
        run_in_child(lambda: wait_until(lambda: "last two starts" not in str(live.status.problems)))
        assert "last two starts" in str(live.status.problems)


def test_an_additional_process_inherits_no_crashes(memory):
    add_process(memory, Api, "pi")
    for _ in range(2):
        add_process(memory, Api, "pi").__exit__(ValueError, ValueError(), None)
    assert add_process(memory, Api, "pi").status.problems == ()
