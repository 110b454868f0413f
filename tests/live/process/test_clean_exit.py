"""A worker that applies a push and exits cleanly counts as applied. No other worker that disappears does."""

import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from tars_settings import Fleet, Settings, join
from tests.support.runtimes import change_runtime
from tests.support.waiting import wait_for_worker, wait_until
from tests.support.worker_internals import has_waited_after_a_crash

ROOT = Path(__file__).parents[3]
PROGRAM = """
import asyncio, atexit, os, signal, sys
from pydantic import Field
from tars_settings import Settings, join
from tests.support.runtimes import change_runtime
from tests.support.worker_internals import wait_for_state, wait_until_reported

class Api(Settings, service="api"):
    rate: int = Field(100, le=1000)
    size: int = 1

def wait_for_push():
    live.wait_until_ready()
    wait_until_reported(live)
    # The process exits before its regular status is due.
    change_runtime(live, report_delay_s=3600, first_report_delay_s=3600)
    changes = live.watch()
    print("ready", flush=True)
    next(changes)
"""
IN_BLOCK = "with join(Api) as live:\n    wait_for_push()\n    "
AT_EXIT = "live = join(Api).start()\natexit.register(live.close)\nwait_for_push()\n"
WORKER = ("api@pi-3",)
Start = Callable[[str], None]


class Api(Settings, service="api"):
    rate: int = 100
    size: int = 1


@pytest.fixture
def start(operator: Fleet) -> Iterator[Start]:
    """Start a worker process that runs some code after `PROGRAM`."""
    change_runtime(operator, reconnect_wait_s=0)  # None of these workers returns.
    with ExitStack() as stack:

        def start(code: str) -> None:
            count = len(operator.workers("api"))
            process = stack.enter_context(
                subprocess.Popen([sys.executable, "-c", PROGRAM + code], stdout=subprocess.PIPE, cwd=ROOT)
            )
            stack.callback(process.kill)
            assert process.stdout
            assert process.stdout.readline().strip() == b"ready"
            wait_until(lambda: len(operator.workers("api")) > count)

        yield start


@pytest.mark.parametrize("code", ["pass", "sys.exit()", "raise KeyboardInterrupt"])
def test_a_worker_that_exits_cleanly_has_applied_the_push(operator: Fleet, start: Start, code: str) -> None:
    start(IN_BLOCK + code)
    result = operator.push("api", {"rate": 2})
    assert (result.applied, result.left, result.offline, result.is_ok) == (WORKER, (), (), True)


@pytest.mark.parametrize(
    "code",
    [
        IN_BLOCK + "raise ValueError",
        IN_BLOCK + "raise asyncio.CancelledError",
        IN_BLOCK + "sys.exit(1)",
        IN_BLOCK + "os._exit(0)",
        IN_BLOCK + "os.kill(os.getpid(), signal.SIGTERM)",
        "live = join(Api).start()\nwait_for_push()\nraise ValueError",
        "live = join(Api).start()\nwait_for_push()\nsys.exit(1)",
        AT_EXIT + "raise ValueError",
        AT_EXIT + "sys.exit(1)",
    ],
)
def test_a_worker_that_crashes_or_is_killed_has_not(operator: Fleet, start: Start, code: str) -> None:
    start(code)
    result = operator.push("api", {"rate": 2})
    assert (result.applied, result.left, result.is_ok) == ((), WORKER, False)


def test_a_rejection_survives_a_clean_exit(operator: Fleet, start: Start) -> None:
    start(IN_BLOCK + "pass")
    result = operator.push("api", {"rate": 5000, "size": 2}, force=True)
    assert (result.applied, [it.key for it in result.refused], result.is_ok) == ((), ["rate"], False)


def test_a_rejection_by_the_class_that_leaves_first_is_reported(operator: Fleet, start: Start) -> None:
    code = """
class Lenient(Settings, service="api"):
    rate: int = 100

with join(Lenient) as live, join(Api):
    wait_for_push()
    wait_for_state(live, lambda: live.status.refused)
"""
    start(code)
    result = operator.push("api", {"rate": 5000}, force=True)
    assert (result.applied, [it.key for it in result.refused]) == ((), ["rate"])


def test_a_push_that_arrives_during_shutdown_is_neither_applied_nor_failed(operator: Fleet, start: Start) -> None:
    code = """
from tars_settings.live.run import run as module

def leave_after_push(worker, joined, leave=module.leave_worker, **options):
    print("ready", flush=True)
    wait_for_state(live, lambda: live.status.journals)
    leave(worker, joined, **options)

module.leave_worker = leave_after_push
with join(Api) as live:
    live.wait_until_ready()
    change_runtime(live, report_delay_s=0)
"""
    start(code)
    result = operator.push("api", {"rate": 2}, force=True)
    assert (result.applied, result.offline, result.is_ok) == ((), WORKER, True)


def test_an_unconfirmed_exit_during_a_callback_fails_the_push(operator, start):
    """asyncio cancels the task of the block, so the worker cannot tell this exit from a crash elsewhere."""
    code = """
async def restart(change):
    sys.exit()

async def main():
    async with join(Api) as live:
        await live.wait_until_ready_async()
        live.on_change(restart)
        print("ready", flush=True)
        await asyncio.Event().wait()

asyncio.run(main())
"""
    start(code)
    result = operator.push("api", {"rate": 2})
    assert (result.left, result.is_ok) == (WORKER, False)


def test_a_second_process_on_a_host_is_counted_and_leaves_no_status(operator: Fleet, start: Start) -> None:
    with join(Api):
        wait_for_worker(operator, "api")
        start(IN_BLOCK + "pass")
        result = operator.push("api", {"rate": 2})
        assert (result.applied, result.is_ok) == (("api@pi-3", "api@pi-3~2"), True)
        wait_until(lambda: len(operator.workers("api")) == 1)


def test_an_exited_worker_with_an_override_has_not_applied_the_push(operator: Fleet, start: Start) -> None:
    operator.push("api@pi-3", {"rate": 7}, force=True)
    with join(Api):
        wait_for_worker(operator, "api")
        start(IN_BLOCK + "pass")
        result = operator.push("api", {"rate": 2, "size": 2})
    assert (result.applied, [it.worker for it in result.stronger]) == ((), ["api@pi-3", "api@pi-3~2"])


@pytest.mark.parametrize(
    ("code", "is_crash"), [("raise ValueError", True), ("raise KeyboardInterrupt", False), ("pass", False)]
)
def test_a_crash_is_remembered_although_atexit_closes_the_worker(operator: Fleet, code: str, is_crash: bool) -> None:
    operator.push("api", {"rate": 2}, force=True)
    program = PROGRAM + "live = join(Api).start()\natexit.register(live.close)\nassert live.wait_until_ready(30)\n"
    subprocess.run([sys.executable, "-c", program + code], check=False, cwd=ROOT)
    operator.push("api", {"rate": 3}, force=True, timeout_s=0)
    with join(Api) as live:
        assert has_waited_after_a_crash(live) is is_crash


def test_a_callback_that_raises_during_the_exit_fails_the_push(operator, start):
    code = """
import threading
from tars_settings.live import worker
from tars_settings.connection import client

worker.LAST_CALL_WAIT_S = client.CLOSE_TIMEOUT_S = 30
stop = threading.Event()

def fail(change):
    stop.set()
    wait_for_state(live, lambda: live.latest_run.worker.client.is_closed)
    raise ValueError

with join(Api) as live:
    live.wait_until_ready()
    live.on_change(fail)
    print("ready", flush=True)
    stop.wait()
"""
    start(code)
    result = operator.push("api", {"rate": 2})
    assert (result.applied, [failure.worker for failure in result.failed]) == ((), list(WORKER))
