"""A worker that acknowledges a push and then disappears fails it, unless the worker has shut down normally."""

import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

from tars_settings import Fleet, Live, PushResult, Settings, Status, join
from tars_settings.config import resolve_config
from tars_settings.fleet.push.result import WorkerKey
from tests.support.fleets import BrokerFleet
from tests.support.interleaving import once_the_push_is_stored
from tests.support.invented_reports import report_as
from tests.support.operators import departures
from tests.support.runtimes import SetRuntime, change_runtime
from tests.support.sampling import sample
from tests.support.waiting import wait_until
from tests.support.worker_internals import reconnect

PROGRAM = """
import asyncio, os, signal, sys
from tars_settings import Settings, join

class Api(Settings, service="api"):
    rate: int = 1

"""
IN_BLOCK = "with join(Api) as live:\n    sys.stdin.read()\n    "
CANCELLED = """
try:
    with join(Api) as live:
        sys.stdin.read()
        raise asyncio.CancelledError
except asyncio.CancelledError:
    pass
"""
WITHOUT_CLOSE = "live = join(Api).start()\nsys.stdin.read()\n"
SLOW, WEB, SECOND = "api@pi-3", "api@web", "api@pi-3~2"
Start = Callable[[str, str], subprocess.Popen[bytes]]


class Api(Settings, service="api"):
    rate: int = 1


@pytest.fixture
def slow(fleet: BrokerFleet, operator: Fleet, set_runtime: SetRuntime) -> Iterator[Live[Api]]:
    """A worker whose callbacks can keep a push waiting."""
    set_runtime(fleet.broker.url, callback_wait_s=3600)
    change_runtime(operator, reconnect_wait_s=0)
    with join(Api) as live:
        wait_until(lambda: is_online(operator, SLOW))
        yield live


@pytest.fixture
def start(fleet: BrokerFleet, operator: Fleet) -> Iterator[Start]:
    """Start a named worker in a process, which goes on with its code when its input is closed."""
    with ExitStack() as stack:

        def start(name: str, code: str) -> subprocess.Popen[bytes]:
            variables = fleet.environment(name.partition("@")[2].partition("~")[0])
            program = f"import os; os.environ.update({variables!r})\n{PROGRAM}{code}"
            process = stack.enter_context(subprocess.Popen([sys.executable, "-c", program], stdin=subprocess.PIPE))
            stack.callback(process.kill)
            wait_until(lambda: is_online(operator, name))
            return process

        yield start


def is_online(operator: Fleet, name: str) -> bool:
    return any(worker.name == name and worker.is_online for worker in operator.workers("api"))


def push_during(operator: Fleet, slow: Live[Api], name: str, action: Callable[[], object]) -> PushResult:
    """Return the result of a push that still waits while *action* runs, after the worker *name* has acknowledged."""
    may_return = threading.Event()
    slow.on_change(lambda _: may_return.wait())
    progress = []
    with ThreadPoolExecutor() as pool:
        push = pool.submit(operator.push, "api", {"rate": 2}, timeout_s=60, on_progress=progress.append)
        try:
            wait_until(lambda: any(name in result.applied for result in progress))
            action()
        finally:
            may_return.set()
        return push.result()


def end(operator: Fleet, process: subprocess.Popen[bytes]) -> None:
    process.communicate()
    wait_until(lambda: departures(operator))


@pytest.mark.parametrize("name", sample([WEB, SECOND], every=2))
@pytest.mark.parametrize("code", [IN_BLOCK + "1 / 0", WITHOUT_CLOSE + "1 / 0"], ids=["block", "no close"])
def test_a_crash_fails_the_push(operator: Fleet, slow: Live[Api], start: Start, name: str, code: str) -> None:
    process = start(name, code)
    result = push_during(operator, slow, name, lambda: end(operator, process))
    assert result.failed == (WorkerKey(name, "", "exited with ZeroDivisionError"),)
    assert (result.left, result.offline, result.is_ok) == ((name,), (), False)
    assert result.summary == "1 of 2 workers applied it"
    assert [str(note) for note in result.notes] == ["failed during the push: exited with ZeroDivisionError"]
    wait_until(lambda: SECOND not in [worker.name for worker in operator.workers("api")])


def test_a_lost_connection_fails_the_push(operator: Fleet, slow: Live[Api], start: Start) -> None:
    process = start(WEB, IN_BLOCK + "os._exit(1)")
    result = push_during(operator, slow, WEB, lambda: end(operator, process))
    assert (result.applied, result.left, result.failed, result.is_ok) == ((SLOW,), (WEB,), (), False)


@pytest.mark.parametrize("then_exits", [False, True])
def test_a_process_that_reconnects_fails_nothing(
    fleet: BrokerFleet, operator: Fleet, slow: Live[Api], then_exits: bool
) -> None:
    def lose_connection_and_return() -> None:
        reconnect(web)
        wait_until(lambda: departures(operator) and is_online(operator, WEB))
        if then_exits:
            web.close()
            wait_until(lambda: departures(operator)[-1].is_clean)

    with Live(Api, config=resolve_config({}, fleet.environment("web"))) as web:
        wait_until(lambda: is_online(operator, WEB))
        result = push_during(operator, slow, WEB, lose_connection_and_return)
        assert departures(operator)[0].is_lost
    assert (result.applied, result.is_ok) == ((SLOW, WEB), True)


@pytest.mark.parametrize("code", ["1 / 0", "os._exit(1)"])
def test_a_restart_does_not_hide_the_crash(operator: Fleet, slow: Live[Api], start: Start, code: str) -> None:
    process = start(WEB, IN_BLOCK + code)

    def crash_and_restart() -> None:
        end(operator, process)
        start(WEB, IN_BLOCK + "pass")

    result = push_during(operator, slow, WEB, crash_and_restart)
    assert (result.applied, result.left, result.is_ok) == ((SLOW,), (WEB,), False)


@pytest.mark.parametrize("name", [WEB, SECOND])
def test_a_clean_exit_before_the_push_arrives_fails_nothing(operator: Fleet, slow: Live[Api], name: str) -> None:
    running = Status("ready", run="1a2b3c4d")
    report_as(operator, "api", name.partition("@")[2], running)

    def shut_down() -> None:
        report_as(operator, "api", name.partition("@")[2], Status("offline", at=int(time.time()), final=running))

    with once_the_push_is_stored(shut_down):
        result = operator.push("api", {"rate": 2})
    assert (result.applied, result.left, result.is_ok) == ((SLOW,), (), True)


@pytest.mark.parametrize("name", sample([WEB, SECOND], every=2))
@pytest.mark.parametrize("code", [IN_BLOCK + "pass", CANCELLED, WITHOUT_CLOSE], ids=["block", "cancelled", "no close"])
def test_a_normal_shutdown_fails_nothing(operator: Fleet, slow: Live[Api], start: Start, name: str, code: str) -> None:
    process = start(name, code)
    result = push_during(operator, slow, name, lambda: end(operator, process))
    assert (result.left, result.failed, result.is_ok) == ((), (), True)
