"""One handle that an application, its servers and its tests start and close."""

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress
from queue import Queue
from random import Random

import jinja2
import pytest
from django.template import Context, Engine
from fastapi import FastAPI
from fastapi.testclient import TestClient
from pydantic import field_validator

from tars_settings import Fleet, Settings, fetch, join
from tars_settings.integrations.asgi import SettingsMiddleware
from tars_settings.testing import InMemoryFleet, override
from tests.support.waiting import wait_until

STEPS = 30


class Api(Settings, service="api", env_prefix="API_"):
    rate: int = 1


@pytest.fixture
def live():
    with closing(join(Api)) as live:
        yield live


def count_callback_threads():
    return sum(thread.name == "tars-settings-callback" for thread in threading.enumerate())


class Model:
    """The four sentences of the reference, and nothing else."""

    def __init__(self):
        self.started_by = None
        self.blocks = self.listeners = 0
        self.lasting, self.for_this_run = set(), set()

    @property
    def active_callbacks(self):
        return self.lasting | self.for_this_run if self.started_by else set()

    def start(self, by="call"):
        self.started_by = self.started_by or by

    def close(self):
        self.started_by, self.for_this_run = None, set()

    def enter(self):
        self.start("block")
        self.blocks += 1

    def exit(self):
        self.blocks -= 1
        if not self.blocks and self.started_by == "block":
            self.close()

    def listen(self):
        self.start()
        self.listeners += 1

    def stop_listening(self):
        self.listeners -= 1
        if not self.listeners:
            self.close()

    def on_change(self, name):
        (self.for_this_run if self.started_by else self.lasting).add(name)


class Program:
    """The same operations on a real handle, which two apps share."""

    def __init__(self, live, random):
        self.start, self.close, self.enter = live.start, live.close, live.__enter__
        self._live, self._random = live, random
        self._apps = [SettingsMiddleware(FastAPI(), live) for _ in range(2)]
        self.clients = []
        self.calls = []

    def exit(self):
        self._live.__exit__(None, None, None)

    def listen(self):
        self.clients.append(TestClient(self._random.choice(self._apps)).__enter__())

    def stop_listening(self):
        self.clients.pop(self._random.randrange(len(self.clients))).__exit__(None, None, None)

    def on_change(self, name):
        self._live.on_change(lambda change: self.calls.append((change.new.rate, name)))

    def called_with(self, rate):
        return sorted(name for seen, name in self.calls if seen == rate)


@pytest.mark.parametrize("seed", range(20))
def test_any_order_follows_the_rule(tars_fleet, live, seed):
    random = Random(seed)
    model, program = Model(), Program(live, random)
    other_threads = count_callback_threads()

    def check(rate):
        wait_until(lambda: count_callback_threads() <= other_threads + len(model.active_callbacks))
        tars_fleet.settle()
        applied = tars_fleet.push("api", {"rate": rate}, force=True).applied
        assert (getattr(live.current, "rate", None) == rate) == bool(applied) == bool(model.started_by)
        wait_until(lambda: program.called_with(rate) == sorted(model.active_callbacks))
        assert [worker.status.problems for worker in tars_fleet.workers()] in ([], [()])

    try:
        for step in range(2, STEPS):
            operations = ["start", "close", "enter", "listen", "on_change"]
            operations += ["exit"] * 2 * model.blocks + ["stop_listening"] * 2 * model.listeners
            operation = random.choice(operations)
            print(operation)
            for subject in (model, program):
                getattr(subject, operation)(*([step] if operation == "on_change" else []))
            check(rate=step)
    finally:
        while program.clients:
            program.stop_listening()


def test_an_exception_in_an_inner_block_is_no_crash(tars_fleet, live):
    with live:
        with suppress(KeyError), live:
            raise KeyError
        assert tars_fleet.push("api", {"rate": 2}, force=True).applied
    tars_fleet.settle()
    assert [(worker.is_online, worker.status.problems) for worker in tars_fleet.workers()] == [(False, ())]


def test_a_block_whose_start_has_failed_is_not_open(live, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setenv("API_RATE", "many")
        with pytest.raises(ValueError, match="rate"), live:
            pass
    with live:
        assert live.is_running
    assert not live.is_running


def test_an_exit_stack_can_close_a_handle_that_it_has_not_entered(live):
    with ExitStack() as stack:
        stack.push(live.start())
    assert not live.is_running


def test_a_cancelled_inner_block_leaves_the_outer_one_in_charge(live):
    async def main():
        async with live:
            task = asyncio.create_task(live.__aenter__())
            await asyncio.sleep(0)
            task.cancel()
            await asyncio.gather(task, return_exceptions=True)
            assert live.is_running

    asyncio.run(main())
    assert not live.is_running


def test_a_watch_ends_with_its_run(live):
    changes = live.start().watch()
    live.close()
    live.start()
    assert list(changes) == []


def test_a_wait_ends_with_its_run(fleet, live):
    async def main():
        wait = asyncio.create_task(live.start().wait_until_ready_async())
        await asyncio.sleep(0)
        live.close()
        fleet.broker.start()
        fleet.publish_trust()
        # This blocks the loop, so the first wait goes on only once the next run is ready.
        assert live.start().wait_until_ready(60)
        assert not await wait

    fleet.broker.kill()
    asyncio.run(main())


def test_a_lasting_async_callback_runs_on_the_loop_of_each_start(live):
    loops = Queue()

    async def record_loop(_):
        loops.put(asyncio.get_running_loop())

    async def main(rate):
        async with live:
            with override(Api, rate=rate):
                assert await asyncio.to_thread(loops.get, timeout=30) is asyncio.get_running_loop()
                live.close()

    live.on_change(record_loop)
    asyncio.run(main(2))
    asyncio.run(main(3))


def test_a_lasting_async_callback_without_a_loop_is_a_problem(tars_fleet, live):
    async def callback(_):
        pass

    live.on_change(callback)
    with live:
        wait_until(lambda: "no event loop" in str(live.status.problems))


@pytest.mark.parametrize("is_restart", [False, True])
def test_a_lasting_callback_gets_what_was_pushed_before_the_start(tars_fleet, is_restart):
    live, changes = join(Api if is_restart else fetch(Api)), Queue()
    live.on_change(changes.put)
    if is_restart:
        live.start().close()
    tars_fleet.push("api", {"rate": 8})
    fetch(Api)  # The local cache has the value, so the start itself applies it.
    with live:
        change = changes.get(timeout=30)
    assert (change.old.rate, change.new.rate) == (1, 8)


def test_a_start_that_changes_nothing_calls_no_callback(tars_fleet):
    tars_fleet.push("api", {"rate": 8})
    live, changes = join(fetch(Api)), Queue()
    live.on_change(changes.put)
    live.start().close()
    with live, override(Api, rate=9):
        assert changes.get(timeout=30).new.rate == 9


@pytest.mark.parametrize("is_instance", [False, True])
def test_a_handle_that_a_test_has_moved_into_its_fleet_runs_on_without_the_pushes(is_instance):
    settings = fetch(Api)
    with closing(join(settings if is_instance else Api).start()) as live:
        with InMemoryFleet() as fleet:
            live.close()
            live.start()
            assert fleet.push("api", {"rate": 5}, force=True).applied
        assert (live.current.rate, settings.rate, live.is_running) == (1, 1, True)


def test_an_unknown_key_is_refused_before_the_start(live):
    with pytest.raises(KeyError, match="rat"):
        live.on_change(print, "rat")


def test_threads_that_start_together_share_one_run():
    together = threading.Barrier(8)
    validations = []

    class Counted(Api):
        @field_validator("rate")
        @classmethod
        def count(cls, rate):
            validations.append(threading.get_ident())
            wait_until(lambda: len(arrived) == together.parties)
            return rate

    def start(number):
        together.wait()
        arrived.append(number)
        return live.start().current.rate

    arrived = []
    with closing(join(Counted)) as live, ThreadPoolExecutor(together.parties) as pool:
        assert list(pool.map(start, range(together.parties))) == [1] * together.parties
    assert len(set(validations)) == 1


def test_blocks_in_several_threads_keep_each_other_running(tars_fleet, live):
    def work(_):
        with live:
            return live.is_running

    with ThreadPoolExecutor(4) as pool:
        assert all(pool.map(work, range(40)))
    assert not live.is_running


@pytest.mark.parametrize("text", ["{{ settings.rate }}", "{% if settings.rate %}on{% endif %}"])
def test_a_template_raises_before_the_start(live, text):
    with pytest.raises(RuntimeError, match="not loaded yet"):
        Engine().from_string(text).render(Context({"settings": live.current}))
    with pytest.raises(RuntimeError, match="not loaded yet"):
        jinja2.Template(text).render(settings=live.current)


@pytest.mark.parametrize("joins", ["class", "object", "object with a new handle"])
def test_a_slow_validator_of_a_closed_run_does_not_overwrite_a_later_push(tars_fleet, joins):
    checking, may_finish = Queue(), threading.Event()

    class Slow(Api):
        @field_validator("rate")
        @classmethod
        def check(cls, rate):
            if rate == 2 and checking.empty():
                checking.put(threading.current_thread())
                may_finish.wait()
            return rate

    settings = Slow if joins == "class" else Slow()
    with ExitStack() as stack:
        stack.callback(may_finish.set)
        live = join(settings).start()
        assert live.wait_until_ready(30)
        with Fleet() as fleet:
            fleet.push("api", {"rate": 2}, force=True, timeout_s=0)
            wait_until(checking.qsize)
            live.close()
            live = stack.enter_context(join(settings) if joins == "object with a new handle" else live)
            fleet.push("api", {"rate": 3}, force=True, timeout_s=0)
        wait_until(lambda: live.current.rate == 3)
        may_finish.set()
        checking.queue[0].join()
        assert live.current.rate == 3
        assert joins == "class" or settings.rate == 3
