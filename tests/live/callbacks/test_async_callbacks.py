"""A callback that returns a coroutine runs on the event loop that called `on_change`, or the worker says why not."""

import asyncio
import gc
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any

import pytest
from pydantic import SecretStr

from tars_settings import Change, Live, Settings, join
from tars_settings.live.callbacks import async_calls
from tars_settings.testing import InMemoryFleet, override
from tests.support.processes import run_in_child
from tests.support.waiting import wait_until

# Python emits "coroutine was never awaited" from a destructor, which pytest then reports as an error.
pytestmark = pytest.mark.filterwarnings("error::RuntimeWarning")


class Api(Settings, service="api"):
    rate: int = 1
    password: SecretStr = SecretStr("sesame")


class Recorder:
    """An object with an async `__call__`."""

    def __init__(self) -> None:
        self.rates: list[int] = []
        self.loops: list[asyncio.AbstractEventLoop] = []

    async def __call__(self, change: Change[Api]) -> None:
        await asyncio.sleep(0)
        self.loops.append(asyncio.get_running_loop())
        self.rates.append(change.new.rate)


def callback_threads() -> list[threading.Thread]:
    return [thread for thread in threading.enumerate() if thread.name == "tars-settings-callback"]


@pytest.fixture
def live(tars_fleet: InMemoryFleet, monkeypatch: pytest.MonkeyPatch) -> Iterator[Live[Api]]:
    monkeypatch.setattr(async_calls, "SHUTDOWN_GRACE_S", 0.01)
    earlier = set(callback_threads())
    live = tars_fleet.join(Api)
    yield live
    live.close()
    wait_until(lambda: earlier.issuperset(callback_threads()))
    gc.collect()


async def until(condition: Callable[[], object]) -> None:
    await asyncio.to_thread(wait_until, condition)


async def add(live: Live[Api], callback: Callable[[Change[Api]], object]) -> None:
    live.on_change(callback)


def wait_for_problem(live: Live[Api], text: str) -> None:
    wait_until(lambda: text in "".join(live.status.problems))


@pytest.mark.parametrize(
    "wrap",
    [
        lambda recorder: recorder.__call__,
        lambda recorder: partial(Recorder.__call__, recorder),
        lambda recorder: recorder,
        lambda recorder: lambda change: recorder(change),
    ],
    ids=["async def", "partial", "object", "lambda"],
)
def test_a_coroutine_runs_on_the_loop_that_called_on_change(
    tars_fleet: InMemoryFleet, live: Live[Api], wrap: Callable[[Recorder], Any]
) -> None:
    recorder = Recorder()

    async def main() -> None:
        live.on_change(wrap(recorder), "rate")
        tars_fleet.push("api", {"rate": 2})
        await until(lambda: recorder.rates)
        assert recorder.loops == [asyncio.get_running_loop()]

    asyncio.run(main())
    assert (recorder.rates, live.status.problems) == ([2], ())


def test_a_plain_callback_stays_off_the_loop(tars_fleet: InMemoryFleet, live: Live[Api]) -> None:
    threads: list[threading.Thread] = []
    asyncio.run(add(live, lambda _: threads.append(threading.current_thread())))
    tars_fleet.push("api", {"rate": 2})
    wait_until(lambda: threads)
    assert threads[0] is not threading.current_thread()
    assert live.status.problems == ()


def test_changes_during_a_call_wait_for_it_and_are_coalesced(tars_fleet: InMemoryFleet, live: Live[Api]) -> None:
    steps: list[object] = []
    may_finish = asyncio.Event()

    async def resize(change: Change[Api]) -> None:
        steps.append((change.old.rate, change.new.rate))
        await may_finish.wait()
        steps.append("done")

    async def main() -> None:
        live.on_change(resize)
        for rate in (2, 3, 4):
            await asyncio.to_thread(tars_fleet.push, "api", {"rate": rate})
            await until(lambda: steps)
        may_finish.set()
        await until(lambda: len(steps) >= 4)

    asyncio.run(main())
    assert steps == [(1, 2), "done", (2, 4), "done"]


def test_an_exception_is_a_problem_until_a_call_succeeds(
    tars_fleet: InMemoryFleet, live: Live[Api], caplog: pytest.LogCaptureFixture
) -> None:
    async def connect(change: Change[Api]) -> None:
        if change.new.rate == 2:
            raise ConnectionError("no login with sesame")

    async def main() -> None:
        live.on_change(connect)
        tars_fleet.push("api", {"rate": 2})
        await until(lambda: live.status.problems)
        assert "connect: failed with ConnectionError, so new settings may have no effect" in live.status.problems[0]
        tars_fleet.push("api", {"rate": 3})
        await until(lambda: not live.status.problems)

    asyncio.run(main())
    assert "ConnectionError: no login with **********" in caplog.text
    assert "sesame" not in caplog.text


def test_a_callback_that_yields_is_a_problem(tars_fleet: InMemoryFleet, live: Live[Api]) -> None:
    async def never_runs(change):
        yield change

    live.on_change(never_runs)
    tars_fleet.push("api", {"rate": 2})
    wait_for_problem(live, "failed with TypeError")


def test_without_a_loop_there_is_a_problem_at_once_and_a_new_one_after_a_change(
    tars_fleet: InMemoryFleet, live: Live[Api], caplog: pytest.LogCaptureFixture
) -> None:
    live.on_change(Recorder().__call__)
    wait_for_problem(live, "cannot run: no event loop was running")
    assert "no event loop was running" in caplog.text
    tars_fleet.push("api", {"rate": 2})
    wait_for_problem(live, "new settings may have no effect: no event loop was running")


def test_a_closed_loop_is_a_problem(tars_fleet: InMemoryFleet, live: Live[Api]) -> None:
    asyncio.run(add(live, Recorder()))
    tars_fleet.push("api", {"rate": 2})
    wait_for_problem(live, "its event loop is not running")


def test_a_stopped_loop_is_a_problem_until_it_runs_again(tars_fleet: InMemoryFleet, live: Live[Api]) -> None:
    recorder = Recorder()
    with asyncio.Runner() as runner:
        runner.run(add(live, recorder))
        tars_fleet.push("api", {"rate": 2})
        wait_for_problem(live, "its event loop is not running")
        runner.run(until(lambda: not live.status.problems))
    assert recorder.rates == [2]


@pytest.mark.parametrize("closed", ["loop", "settings"])
def test_a_call_that_waits_for_a_stopped_loop_is_dropped_on_close(
    tars_fleet: InMemoryFleet, live: Live[Api], closed: str, caplog: pytest.LogCaptureFixture
) -> None:
    coroutines: list[Any] = []
    recorder, loop = Recorder(), asyncio.new_event_loop()

    def callback(change: Change[Api]) -> object:
        coroutines.append(recorder(change))
        return coroutines[-1]

    loop.run_until_complete(add(live, callback))
    tars_fleet.push("api", {"rate": 2})
    wait_for_problem(live, "its event loop is not running")
    if closed == "loop":
        loop.close()
    else:
        live.close()
    wait_until(lambda: coroutines[0].cr_frame is None)
    if closed == "settings":
        loop.run_until_complete(asyncio.sleep(0))
        loop.close()
    assert recorder.rates == []
    assert [record.levelname for record in caplog.records] == ["WARNING"]


def test_a_cancelled_call_is_a_problem_if_the_worker_goes_on(tars_fleet: InMemoryFleet, live: Live[Api]) -> None:
    async def cancelled(_: Change[Api]) -> None:
        raise asyncio.CancelledError

    async def main() -> None:
        live.on_change(cancelled)
        tars_fleet.push("api", {"rate": 2})
        await until(lambda: live.status.problems)

    asyncio.run(main())
    wait_for_problem(live, "its task was cancelled")


@pytest.mark.posix
@pytest.mark.filterwarnings("ignore:This process .* is multi-threaded")  # A callback has a thread.
def test_a_forked_child_reports_that_it_lacks_the_loop(live: Live[Api]) -> None:
    def change_in_child() -> None:
        with override(Api, rate=2):
            wait_for_problem(live, "its event loop belongs to the parent process")

    async def main() -> None:
        live.on_change(Recorder())
        run_in_child(change_in_child)

    asyncio.run(main())
    assert live.status.problems == ()


@pytest.mark.parametrize("ending", ["settings first", "loop first", "interrupt"])
def test_a_shutdown_during_a_call_is_no_problem(
    tars_fleet: InMemoryFleet, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch, ending: str
) -> None:
    monkeypatch.setattr(async_calls, "SHUTDOWN_GRACE_S", 3600)
    earlier, has_begun = set(callback_threads()), asyncio.Event()

    async def endless(_: Change[Api]) -> None:
        has_begun.set()
        if ending == "interrupt":
            raise KeyboardInterrupt
        await asyncio.Event().wait()

    async def main() -> None:
        live.on_change(endless)
        tars_fleet.push("api", {"rate": 2})
        await has_begun.wait()
        if ending == "settings first":
            live.close()

    with join(Api) as live:
        if ending == "interrupt":
            with pytest.raises(KeyboardInterrupt):
                asyncio.run(main())
        else:
            asyncio.run(main())
        tars_fleet.push("api", {"rate": 3})
    wait_until(lambda: earlier.issuperset(callback_threads()))
    assert (live.status.problems, caplog.messages) == ((), [])


@pytest.mark.new_interpreter
def test_a_process_that_exits_with_a_queued_call_prints_nothing() -> None:
    program = """
import asyncio, threading
from tars_settings import Settings, join
from tars_settings.live.callbacks import async_calls
from tars_settings.testing import InMemoryFleet

class Api(Settings, service="api"):
    rate: int = 1

def call(change):
    coroutine = asyncio.sleep(0)
    is_called.set()
    return coroutine

async def add():
    live.on_change(call)

async_calls.SHUTDOWN_GRACE_S = 3600
is_called, loop = threading.Event(), asyncio.new_event_loop()
with InMemoryFleet() as fleet, join(Api) as live:
    loop.run_until_complete(add())
    fleet.push("api", {"rate": 2})
    is_called.wait()
    loop.close()
"""
    assert subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True).stderr == ""


def test_a_slow_coroutine_is_not_taken_for_a_stopped_loop(tars_fleet: InMemoryFleet, live: Live[Api]) -> None:
    problems = []

    async def reconnect(_: Change[Api]) -> None:
        await asyncio.sleep(3 * async_calls.POLL_S)
        problems.append(live.status.problems)

    async def main() -> None:
        live.on_change(reconnect)
        await asyncio.to_thread(tars_fleet.push, "api", {"rate": 2})
        await until(lambda: problems)

    asyncio.run(main())
    assert problems == [()]
