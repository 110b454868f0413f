"""With `immediate=True`, one function makes the first load and every later one."""

import asyncio
import multiprocessing
import os
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager

import pytest
from fastapi import FastAPI
from fastapi.testclient import TestClient

from tars_settings import join
from tars_settings.integrations.asgi import SettingsMiddleware
from tars_settings.live.callbacks import callback
from tests.support.slow_loads import Stt, damage, has_begun, hold, loaded, release, swap_model
from tests.support.waiting import wait_for_worker, wait_until

pytestmark = pytest.mark.usefixtures("slow_loads")


@pytest.fixture
def live(fleet, operator, set_runtime):
    """A worker with the pushed model `base`."""
    set_runtime(fleet.broker.url, callback_wait_s=0.01)
    with join(Stt) as live:
        wait_for_worker(operator, "stt")
        operator.push("stt", {"model": "base"})
        yield live


@pytest.fixture
def first_load(live):
    """A call of `on_change` whose load lasts until the test releases it."""
    hold("base")
    executor = ThreadPoolExecutor()
    future = executor.submit(live.on_change, swap_model, "model", immediate=True)
    wait_until(lambda: has_begun("base"))
    yield future
    executor.shutdown(wait=False)


def follow_first_push(operator):
    return operator.follow_push("stt", operator.history("stt")[-1].epoch)


def test_the_first_call_is_made_in_the_callers_thread_with_the_current_settings(operator, live):
    calls = []
    live.on_change(lambda change: calls.append((change.old, change.new, threading.current_thread())), immediate=True)
    assert calls == [(live.current, live.current, threading.current_thread())]
    operator.push("stt", {"model": "small"})
    wait_until(lambda: len(calls) == 2)
    assert (calls[1][0].model, calls[1][1].model) == ("base", "small")


def test_it_works_without_a_fleet():
    with join(Stt) as live:
        live.on_change(swap_model, immediate=True)
    assert loaded() == ["tiny"]


def test_a_push_waits_for_the_first_load_and_wins(operator, first_load):
    push = operator.push("stt", {"model": "small"})
    assert (len(push.running), has_begun("small")) == (1, False)
    release("base")
    wait_until(lambda: not operator.follow_push("stt", push.epoch).running)
    assert loaded() == ["base", "small"]


def test_the_push_in_effect_is_running_during_the_first_load(operator, first_load):
    wait_until(lambda: follow_first_push(operator).running)
    release("base")
    wait_until(lambda: not follow_first_push(operator).running)
    assert (follow_first_push(operator).is_ok, loaded()) == (True, ["base"])


def test_a_caught_exception_is_reported_until_a_push_repairs_it(operator, live):
    damage("base")
    with pytest.raises(OSError, match="base"):
        live.on_change(swap_model, "model", immediate=True)
    wait_until(lambda: follow_first_push(operator).failed)
    assert "OSError" in live.status.problems[0]
    operator.push("stt", {"model": "small"})
    wait_until(lambda: not (live.status.problems or live.status.failed))
    assert loaded() == ["small"]


def test_a_long_first_load_is_no_problem(live, monkeypatch):
    monkeypatch.setattr(callback, "MAX_CALL_S", 0.0)
    earlier_threads, seen = set(threading.enumerate()), []

    def load(_change):
        for thread in set(threading.enumerate()) - earlier_threads:
            if isinstance(thread, threading.Timer):
                thread.join()
        seen.extend(live.status.problems)

    live.on_change(load, immediate=True)
    assert seen == []


def test_ctrl_c_leaves_the_first_load_unfinished(operator, live):
    def interrupt(_change):
        raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        live.on_change(interrupt, immediate=True)
    wait_until(lambda: follow_first_push(operator).running)
    assert (live.status.problems, live.status.failed) == ((), ())


def test_a_close_during_the_first_load_drops_later_changes(operator, live):
    earlier_threads = set(threading.enumerate())

    def load(change):
        operator.push("stt", {"model": "small"})
        live.close()
        swap_model(change)

    live.on_change(load, immediate=True)
    wait_until(lambda: earlier_threads.issuperset(threading.enumerate()))
    assert loaded() == ["base"]


@pytest.mark.posix
@pytest.mark.filterwarnings("ignore:.*use of fork:DeprecationWarning")
def test_a_child_of_the_first_load_gets_only_later_changes(operator, live):
    child = multiprocessing.get_context("fork").Process(target=lambda: wait_until(loaded))
    parent_id = os.getpid()

    def load(change):
        swap_model(change)
        if os.getpid() == parent_id and change.new.model == "base":
            child.start()

    live.on_change(load, "model", immediate=True)
    wait_until(lambda: len(operator.workers("stt")) == 2)
    operator.push("stt", {"model": "small"})
    child.join()
    assert loaded(child.pid) == ["small"]


def test_a_servers_lifespan_loads_once_at_each_start(tars_fleet):
    live = join(Stt)

    @asynccontextmanager
    async def lifespan(_app):
        live.on_change(swap_model, "model", immediate=True)
        yield

    app = FastAPI(lifespan=lifespan)
    app.add_middleware(SettingsMiddleware, live=live)
    with TestClient(app):
        assert loaded() == ["tiny"]
    with TestClient(app):
        tars_fleet.push("stt", {"model": "base"})
        wait_until(lambda: "base" in loaded())
    assert loaded() == ["tiny", "tiny", "base"]


def test_a_handle_that_is_not_running_is_refused():
    live = join(Stt)
    with pytest.raises(RuntimeError, match="needs a running handle"):
        live.on_change(swap_model, immediate=True)
    with live:
        assert loaded() == []


@pytest.mark.parametrize("function", [asyncio.sleep, lambda _: asyncio.sleep(0)], ids=["async", "lambda"])
def test_a_coroutine_is_refused(function):
    with join(Stt) as live, pytest.raises(TypeError, match="needs a plain function"):
        live.on_change(function, immediate=True)
