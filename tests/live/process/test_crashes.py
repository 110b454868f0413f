"""A worker's last status says whether an exception ended it."""

import json
import subprocess
import sys
from asyncio import CancelledError
from contextlib import suppress

import pytest

from tars_settings import Fleet, Settings, join
from tars_settings.testing import InMemoryFleet
from tests.support.processes import run_in_child
from tests.support.waiting import wait_for_worker, wait_until

PROGRAM = """
import asyncio, atexit, sys
from tars_settings import Settings, join

class Api(Settings, service="api"):
    rate: int = 1

class Database(Settings, service="api"):
    size: int = 1

def start():
    live = join(Api).start()
    assert live.wait_until_ready(30)
    return live
"""
ASYNC_WITH = """
async def main():
    async with join(Api) as live:
        await live.wait_until_ready_async()
        1 / 0
asyncio.run(main())
"""
CLICK = """
import click
@click.command()
def main():
    with join(Api) as live:
        live.wait_until_ready()
        click.get_current_context().exit({})
main()
"""
STORED_BY_A_TOOLKIT = """
def dispatch():
    try:
        1 / 0
    except Exception as error:
        sys.last_exc = sys.last_value = error
start()
dispatch()
"""


class Api(Settings, service="api"):
    rate: int = 1


class Database(Settings, service="api"):
    size: int = 1


def last_problems(fleet: Fleet) -> tuple[str, ...]:
    """Wait until the only worker is offline, and return the problems in its last status."""
    wait_until(lambda: [worker.is_online for worker in fleet.workers("api")] == [False])
    return fleet.workers("api")[0].status.problems


@pytest.mark.parametrize(
    ("code", "problems"),
    [
        pytest.param(ASYNC_WITH, ("exited with ZeroDivisionError",), id="async with"),
        ("start(); 1 / 0", ("exited with ZeroDivisionError",)),
        ("atexit.register(start().close); 1 / 0", ("exited with ZeroDivisionError",)),
        ("start()\nwith join(Database): sys.exit(3)", ("exited with SystemExit",)),
        pytest.param(CLICK.format(0), (), id="click succeeds"),
        pytest.param(CLICK.format(3), ("exited with Exit",), id="click fails"),
        ("start(); raise KeyboardInterrupt", ()),
        pytest.param(STORED_BY_A_TOOLKIT, (), id="caught and stored"),
    ],
)
def test_a_process_reports_only_the_exception_that_ends_it(
    operator: Fleet, code: str, problems: tuple[str, ...]
) -> None:
    subprocess.run([sys.executable, "-c", PROGRAM + code], check=False)
    assert last_problems(operator) == problems


def test_an_error_in_an_interactive_session_is_no_crash(operator: Fleet) -> None:
    subprocess.run([sys.executable, "-i", "-c", PROGRAM + "start()"], input=b"1 / 0\n", check=True)
    assert last_problems(operator) == ()


@pytest.mark.parametrize(
    ("error", "problems"),
    [
        (ValueError("the password is sesame"), ("exited with ValueError",)),
        (SystemExit(3), ("exited with SystemExit",)),
        (SystemExit("the password is sesame"), ("exited with SystemExit",)),
        (SystemExit(""), ("exited with SystemExit",)),
        (BaseExceptionGroup("", [KeyboardInterrupt(), ExceptionGroup("", [KeyError()])]), ("exited with KeyError",)),
        (BaseExceptionGroup("", [KeyboardInterrupt(), SystemExit(0)]), ()),
        (SystemExit(0), ()),
        (KeyboardInterrupt(), ()),
        (CancelledError(), ()),
    ],
    ids=repr,
)
def test_a_with_block_reports_only_the_type_of_a_crash(
    tars_fleet: InMemoryFleet, error: BaseException, problems: tuple[str, ...]
) -> None:
    with suppress(type(error)), join(Api) as live, join(Database):
        live.wait_until_ready()
        raise error
    assert last_problems(tars_fleet) == problems


def crash(model: type[Settings]) -> None:
    with suppress(ValueError), join(model) as live:
        live.wait_until_ready()
        raise ValueError


def test_the_problem_clears_when_the_worker_returns(tars_fleet: InMemoryFleet) -> None:
    crash(Api)
    assert last_problems(tars_fleet) == ("exited with ValueError",)
    with join(Api):
        wait_for_worker(tars_fleet, "api")
        assert [worker.status.problems for worker in tars_fleet.workers("api")] == [()]
    assert last_problems(tars_fleet) == ()


def test_an_exception_that_the_application_survives_is_no_crash(tars_fleet: InMemoryFleet) -> None:
    with join(Api):
        crash(Database)
    assert last_problems(tars_fleet) == ()


def test_a_crash_is_reported_although_the_last_class_is_cancelled(tars_fleet: InMemoryFleet) -> None:
    with suppress(CancelledError), join(Api):
        crash(Database)
        raise CancelledError
    assert last_problems(tars_fleet) == ("exited with ValueError",)


def test_a_class_that_joins_again_has_survived_its_exception(tars_fleet: InMemoryFleet) -> None:
    with suppress(CancelledError), join(Api):
        crash(Database)
        with join(Database):
            raise CancelledError
    assert last_problems(tars_fleet) == ()


def test_closing_a_class_again_does_not_hide_its_crash(tars_fleet: InMemoryFleet) -> None:
    with suppress(CancelledError), join(Api):
        with suppress(ValueError), join(Database) as live:
            live.wait_until_ready()
            raise ValueError
        live.close()
        raise CancelledError
    assert last_problems(tars_fleet) == ("exited with ValueError",)


def test_a_crash_in_a_forked_child_is_not_blamed_on_its_parent(operator: Fleet) -> None:
    with join(Api) as live:
        live.wait_until_ready()

        def close_after_an_error() -> None:
            live.wait_until_ready()
            try:
                raise ValueError
            except ValueError:
                live.close()

        run_in_child(close_after_an_error)
    assert last_problems(operator) == ()


def test_a_start_after_a_crash_gets_the_fix_although_another_class_left_cleanly(operator: Fleet) -> None:
    operator.push("api", {"rate": 2}, force=True)
    with suppress(ValueError), join(Api) as live:
        with join(Database):
            live.wait_until_ready()
        raise ValueError
    last_problems(operator)
    operator.push("api", {"rate": 3}, force=True, timeout_s=0)
    with join(Api) as live:
        assert live.current.rate == 3


def test_status_and_its_metrics_count_a_crash(operator: Fleet) -> None:
    crash(Api)
    last_problems(operator)
    command = [sys.executable, "-m", "tars_settings", "status"]
    status = subprocess.run([*command, "--json"], capture_output=True, check=False)
    (worker,) = json.loads(status.stdout)["workers"]
    assert (status.returncode, worker["problems"]) == (1, ["exited with ValueError"])
    metrics = subprocess.check_output([*command, "--prometheus"], text=True)
    assert 'tars_settings_worker_problems{service="api",worker="api@pi-3",groups=""} 1' in metrics
