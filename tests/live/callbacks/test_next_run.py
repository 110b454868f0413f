"""Closing a handle and starting it again never makes a value count as applied that its callback has not loaded."""

import asyncio
import os
import signal
from concurrent.futures import ThreadPoolExecutor
from queue import Queue

import pytest

from tars_settings import join
from tars_settings.live.callbacks.callback import Callback
from tests.support.slow_loads import Stt, damage, has_begun, hold, loaded, release, repair, swap_model
from tests.support.waiting import wait_for_worker, wait_until
from tests.support.worker_internals import count_threads_in, wait_for_rounds


@pytest.fixture
def live(fleet, set_runtime, slow_loads):
    set_runtime(fleet.broker.url, callback_wait_s=0.01)
    live = join(Stt)
    yield live
    live.close()


@pytest.fixture
def loading(operator, live):
    """The push of the model `base`, which a lasting callback is loading."""
    live.on_change(swap_model, "model")
    live.start()
    wait_for_worker(operator, "stt")
    hold("base")
    push = operator.push("stt", {"model": "base"})
    wait_until(lambda: has_begun("base"))
    return push


@pytest.fixture
def loading_late(operator, live):
    """Let a callback that was added after the start load the model `base`."""
    live.start().on_change(swap_model, "model")
    wait_for_worker(operator, "stt")
    hold("base")
    operator.push("stt", {"model": "base"})
    wait_until(lambda: has_begun("base"))


def restart(operator, live):
    """Close and start the handle, and return the first status that operators see of the new run."""
    live.close()
    assert live.start().wait_until_ready(30)
    wait_until(lambda: [it.status.run for it in operator.workers() if it.is_online] == [live.status.run])
    return operator.workers()[0].status


def outcome(operator, live, push):
    """Return the result of a push once no callback is running."""
    wait_until(lambda: all(callback.is_idle for callback in live.require_run().binding.callbacks))
    wait_until(lambda: not live.status.running)
    wait_for_rounds(live, operator)
    # After an exit in the middle of a call, operators give the successor a few seconds to begin its own.
    wait_until(lambda: not operator.follow_push(push.scope, push.epoch).running)
    return operator.follow_push(push.scope, push.epoch)


@pytest.mark.parametrize("restarts", [1, 2])
@pytest.mark.parametrize("model", ["small", "tiny"])
def test_a_queued_change_gets_its_call(operator, live, loading, model, restarts):
    push = operator.push("stt", {"model": model})
    for _ in range(restarts):
        assert restart(operator, live).running
    release("base")
    assert outcome(operator, live, push).is_ok
    assert loaded() == ["base", model]


def test_a_running_call_stays_listed_and_is_not_repeated(operator, live, loading):
    assert restart(operator, live).running
    release("base")
    assert outcome(operator, live, loading).is_ok
    assert loaded() == ["base"]


def test_the_first_status_does_not_wait_for_the_running_call(fleet, set_runtime, operator, live, loading):
    set_runtime(fleet.broker.url, callback_wait_s=3600)
    assert restart(operator, live).running


def test_a_later_push_does_not_overtake_the_running_call(operator, live, loading):
    restart(operator, live)
    push = operator.push("stt", {"model": "small"})
    assert push.running
    release("base")
    assert outcome(operator, live, push).is_ok
    assert loaded() == ["base", "small"]


@pytest.mark.parametrize("fails_before_the_close", [False, True])
def test_a_failure_stays_until_a_call_succeeds(operator, live, loading, fails_before_the_close):
    damage("base")
    if not fails_before_the_close:
        restart(operator, live)
    release("base")
    assert outcome(operator, live, loading).failed
    restart(operator, live)
    assert outcome(operator, live, loading).failed
    assert "failed with OSError" in str(live.status.problems)

    assert outcome(operator, live, operator.push("stt", {"model": "small"})).is_ok
    restart(operator, live)
    assert (loaded(), live.status.problems, live.status.failed) == (["small"], (), ())


@pytest.mark.usefixtures("loading_late")
def test_a_function_that_is_registered_for_other_keys_waits_for_its_running_call(operator, live):
    restart(operator, live)
    live.on_change(swap_model, "model", "beam")
    push = operator.push("stt", {"model": "small"})
    wait_until(lambda: count_threads_in(Callback._call_in_turn) == 2, 10)
    release("base")
    assert outcome(operator, live, push).is_ok
    assert loaded() == ["base", "small"]


@pytest.mark.usefixtures("loading_late")
def test_a_first_load_that_is_stuck_behind_the_running_call_is_a_problem(operator, live, monkeypatch):
    restart(operator, live)
    monkeypatch.setattr("tars_settings.live.callbacks.callback.MAX_CALL_S", 0.01)
    with ThreadPoolExecutor() as pool:
        registration = pool.submit(live.on_change, swap_model, "model", immediate=True)
        try:
            wait_until(lambda: "waiting for its previous call" in str(operator.workers()[0].status.problems), 10)
        finally:
            release("base")
        registration.result()
    assert (loaded(), live.status.problems) == (["base", "base"], ())


def test_a_coroutine_that_ended_with_its_loop_has_failed(operator, live):
    began = []

    async def load(change):
        began.append(change.new.model)
        await asyncio.Event().wait()

    async def first_run():
        async with live:
            await asyncio.to_thread(wait_for_worker, operator, "stt")
            return await asyncio.to_thread(operator.push, "stt", {"model": "base"})

    async def second_run():
        async with live:
            assert await live.wait_until_ready_async(30)
            return await asyncio.to_thread(outcome, operator, live, push), live.status.problems

    live.on_change(load)
    push = asyncio.run(first_run())
    result, problems = asyncio.run(second_run())
    assert (bool(result.failed), began) == (True, ["base"])
    assert "did not complete" in str(problems)


@pytest.mark.filterwarnings("ignore:.*multi-threaded.*:DeprecationWarning")
def test_a_child_of_a_callback_does_not_repeat_that_call(operator, live):
    calls, children = [], Queue()

    def start_child(change):
        calls.append(change)
        if len(calls) > 1:
            return
        live.close()
        if (child := os.fork()) == 0:
            try:
                signal.alarm(20)
                (callback,) = live.start().require_run().binding.callbacks
                wait_until(lambda: callback.is_idle)
            finally:
                os._exit(len(calls))
        children.put(child)

    live.on_change(start_child)
    live.start()
    wait_for_worker(operator, "stt")
    operator.push("stt", {"model": "base"})
    assert os.waitstatus_to_exitcode(os.waitpid(children.get(timeout=30), 0)[1]) == 1


def test_the_call_after_a_failure_gets_what_the_failed_call_has_not_loaded(operator, live):
    changes = Queue()

    def load(change):
        changes.put((change.old.model, change.new.model))
        swap_model(change)

    live.on_change(load)
    live.start()
    wait_for_worker(operator, "stt")
    damage("base")
    assert outcome(operator, live, operator.push("stt", {"model": "base"})).failed
    restart(operator, live)
    operator.push("stt", {"beam": 2})
    assert [changes.get(timeout=30), changes.get(timeout=30)] == [("tiny", "base"), ("tiny", "base")]


class Loader:
    def swap(self, change):
        swap_model(change)


@pytest.mark.parametrize("restarts", [1, 2])
@pytest.mark.parametrize("is_first_immediate", [False, True])
def test_a_function_that_is_registered_anew_keeps_the_failure_of_its_call(operator, live, is_first_immediate, restarts):
    loader = Loader()
    live.start().on_change(loader.swap, "model", immediate=is_first_immediate)
    wait_for_worker(operator, "stt")
    hold("base")
    damage("base")
    push = operator.push("stt", {"model": "base"})
    wait_until(lambda: has_begun("base"))
    for _ in range(restarts):
        restart(operator, live)
    live.on_change(loader.swap, "model")
    release("base")
    assert outcome(operator, live, push).failed
    assert "failed with OSError" in str(live.status.problems)
    assert "base" not in loaded()


@pytest.mark.usefixtures("loading_late")
def test_a_function_that_is_registered_anew_gets_its_queued_change(operator, live):
    push = operator.push("stt", {"model": "small"})
    restart(operator, live)
    live.on_change(swap_model, "model")
    release("base")
    assert outcome(operator, live, push).is_ok
    assert loaded() == ["base", "small"]


@pytest.fixture
def failed(operator, live):
    """The push of the model `base`, on which a late callback has failed. The handle has restarted since."""
    live.start().on_change(swap_model, "model")
    wait_for_worker(operator, "stt")
    damage("base")
    push = operator.push("stt", {"model": "base"})
    assert outcome(operator, live, push).failed
    restart(operator, live)
    return push


@pytest.mark.parametrize("subscription", [(Loader().swap, "model"), (swap_model, "beam")], ids=["function", "keys"])
def test_another_callback_does_not_inherit_a_failure(operator, live, failed, subscription):
    live.on_change(*subscription)
    assert not outcome(operator, live, failed).failed
    assert live.status.problems == ()


def test_a_first_load_that_succeeds_ends_the_failure_of_an_earlier_run(operator, live, failed):
    repair("base")
    live.on_change(swap_model, "model", immediate=True)
    restart(operator, live)
    live.on_change(swap_model, "model")
    assert outcome(operator, live, failed).is_ok
    assert (loaded(), live.status.problems) == (["base"], ())


def test_the_call_after_a_failed_first_load_of_an_earlier_run_loads_everything(operator, live, failed):
    changes = []

    def load(change):
        changes.append((change.old.model, change.new.model))
        swap_model(change)

    with pytest.raises(OSError, match="base"):
        live.on_change(load, immediate=True)
    restart(operator, live)
    live.on_change(load)
    assert outcome(operator, live, operator.push("stt", {"model": "small"})).is_ok
    assert changes == [("base", "base"), ("small", "small")]
