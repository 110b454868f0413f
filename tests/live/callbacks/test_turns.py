"""The calls of a function that is registered several times never overlap, and never go back to older settings."""

import asyncio
import os
import signal
from concurrent.futures import ThreadPoolExecutor
from threading import Event

import pytest

from tars_settings import Settings, fetch, join
from tars_settings.live.callbacks.callback import Callback
from tests.support.waiting import wait_until
from tests.support.worker_internals import count_threads_in


class Stt(Settings, service="stt"):
    model: str = "tiny"
    device: str = "cpu"


class Loader:
    """Its first call blocks until the test lets it end."""

    def __init__(self):
        self.changes, self.may_end = [], Event()
        self.loaded = None

    def load(self, change):
        self.changes.append(change)
        if len(self.changes) == 1:
            assert self.may_end.wait(30)
        self.loaded = change.new.model, change.new.device

    async def load_async(self, change):
        await asyncio.to_thread(self.load, change)


@pytest.fixture
def loader():
    yield (loader := Loader())
    loader.may_end.set()


@pytest.fixture
def live(tars_fleet, set_runtime):
    set_runtime(tars_fleet.config.broker, callback_wait_s=0.01)
    return tars_fleet.join(Stt)


def queue_behind_a_load(fleet, loader):
    fleet.push("stt", {"model": "large"})
    wait_until(lambda: loader.changes)
    fleet.push("stt", {"device": "gpu"})
    wait_until(lambda: count_threads_in(Callback._call_in_turn) == 2, 10)
    assert len(loader.changes) == 1


def finish(loader):
    loader.may_end.set()
    wait_until(lambda: not count_threads_in(Callback._call_in_turn))


def test_a_slow_call_is_not_overtaken(tars_fleet, live, loader):
    live.on_change(loader.load, "model")
    live.on_change(loader.load, "device")
    queue_behind_a_load(tars_fleet, loader)
    tars_fleet.push("stt", {"device": "tpu"})
    finish(loader)
    assert (loader.loaded, len(loader.changes)) == (("large", "tpu"), 2)


def test_a_slow_coroutine_is_not_overtaken(tars_fleet, live, loader):
    async def main():
        live.on_change(loader.load_async, "model")
        live.on_change(loader.load_async, "device")
        await asyncio.to_thread(queue_behind_a_load, tars_fleet, loader)
        await asyncio.to_thread(finish, loader)

    asyncio.run(main())
    assert loader.loaded == ("large", "gpu")


def test_a_value_that_is_taken_back_during_the_wait_counts_as_changed(tars_fleet, live, loader):
    """The call that had the turn may have loaded it."""
    live.on_change(loader.load, "model")
    live.on_change(loader.load, "device")
    queue_behind_a_load(tars_fleet, loader)
    tars_fleet.push("stt", {"device": "cpu"})
    finish(loader)
    assert (loader.changes[1].old.device, loader.changes[1].new.device) == ("gpu", "cpu")


def test_a_call_that_waits_is_dropped_when_the_handle_closes(tars_fleet, live, loader):
    live.on_change(loader.load, "model")
    live.on_change(loader.load, "device")
    queue_behind_a_load(tars_fleet, loader)
    live.close()
    finish(loader)
    assert len(loader.changes) == 1


def test_a_first_load_waits_for_its_turn(tars_fleet, live, loader):
    live.on_change(loader.load, "model")
    tars_fleet.push("stt", {"model": "large"})
    wait_until(lambda: loader.changes)
    with ThreadPoolExecutor() as threads:
        threads.submit(live.on_change, loader.load, "device", immediate=True)
        wait_until(lambda: count_threads_in(Callback.start_with_first_load), 10)
        tars_fleet.push("stt", {"device": "gpu"})
        assert len(loader.changes) == 1
        finish(loader)
    assert loader.changes[1].new.device == "gpu"


def test_the_same_method_of_another_object_does_not_wait(tars_fleet, live, loader):
    other = Loader()
    other.may_end.set()
    live.on_change(loader.load, "model")
    live.on_change(other.load, "device")
    tars_fleet.push("stt", {"model": "large"})
    wait_until(lambda: loader.changes)
    tars_fleet.push("stt", {"device": "gpu"})
    wait_until(lambda: other.loaded, 10)


def test_a_function_can_register_itself_during_its_call(tars_fleet, live):
    changes = []

    def load(change):
        changes.append(change)
        if len(changes) == 1:
            live.on_change(load, "device", immediate=True)

    live.on_change(load, "model")
    tars_fleet.push("stt", {"model": "large"})
    wait_until(lambda: len(changes) == 2, 10)


@pytest.mark.posix
@pytest.mark.filterwarnings("ignore:This process .* is multi-threaded")
def test_a_forked_child_does_not_wait_for_its_parents_call(operator, loader):
    with join(fetch(Stt)) as live:
        live.on_change(loader.load, "model")
        operator.push("stt", {"model": "large"}, force=True)
        wait_until(lambda: loader.changes)
        if (child := os.fork()) == 0:
            try:
                signal.alarm(20)
                live.on_change(loader.load, "device", immediate=True)
            finally:
                os._exit(len(loader.changes))
        assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 2
