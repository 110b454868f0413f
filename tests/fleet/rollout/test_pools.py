"""A pool may recycle its processes during a rollout. Any other exit of a process aborts it."""

from contextlib import suppress

import pytest

from tars_settings import Settings
from tars_settings.fleet.pipeline import PushPipeline
from tars_settings.fleet.rollout import canaries
from tars_settings.fleet.session import Session
from tests.support.faulty_links import faulty_links, newest_link
from tests.support.pools import add_process
from tests.support.virtual_time import VirtualTime


class App(Settings, service="app"):
    rate: int = 1


class Pool:
    """A canary host whose master process is a worker too."""

    def __init__(self, fleet):
        self._fleet = fleet
        self.master = add_process(fleet, App, "c", ["canary"])
        self.children = []
        self.start()

    def start(self):
        self.children.append(add_process(self._fleet, App, "c", ["canary"]))

    def stop(self, error=None):
        self.children.pop(0).__exit__(error and type(error), error, None)
        self._fleet.settle()

    def recycle(self):
        self.stop()
        self.start()


@pytest.fixture
def pool(tars_fleet):
    clock = VirtualTime(tars_fleet.broker)
    with clock.installed(), faulty_links(tars_fleet):
        clock.skip_timeouts_of(tars_fleet)
        yield Pool(tars_fleet)


def roll_out(fleet, *during_bake):
    """Run a rollout without a bake time, and return its problems, having checked whether the value was promoted."""
    other = fleet.join(App, instance="other")
    actions = list(during_bake)

    def on_progress(progress):
        while actions and progress.bake_left_s is not None:
            actions.pop(0)()
            fleet.settle()

    # With these options, the only queries are those at the end of the bake time.
    options = {"force": True, "require_work": False}
    result = fleet.roll_out("app", {"rate": 7}, canary=["canary"], bake_s=0, on_progress=on_progress, **options)
    fleet.settle()
    assert other.current.rate == (1 if result.problems else 7)
    return [f"{note.worker} {note}" for note in result.problems]


def call_before(monkeypatch, owner, name, action):
    """Call *action* just before the next call of a function."""
    original = getattr(owner, name)

    def wrapper(*arguments):
        monkeypatch.setattr(owner, name, original)
        action()
        return original(*arguments)

    monkeypatch.setattr(owner, name, wrapper)


def test_a_process_can_be_recycled_again_and_again(tars_fleet, pool):
    assert roll_out(tars_fleet, pool.recycle, pool.recycle, pool.recycle) == []


def test_a_replacement_can_start_first_and_take_another_number(tars_fleet, pool):
    assert roll_out(tars_fleet, pool.start, pool.stop) == []
    assert [worker.process for worker in tars_fleet.workers("app@canary")] == ["c", "c~3"]


def test_the_stage_waits_for_a_replacement(tars_fleet, pool, monkeypatch):
    call_before(monkeypatch, Session, "wait_for_news", pool.start)
    assert roll_out(tars_fleet, pool.stop) == []


def test_a_process_that_is_not_replaced_aborts_it(tars_fleet, pool):
    assert roll_out(tars_fleet, pool.recycle, pool.stop) == ["app@c~2 went offline during the rollout"]


def test_a_process_on_another_host_is_no_replacement(tars_fleet, pool):
    problems = roll_out(tars_fleet, pool.stop, lambda: tars_fleet.join(App, instance="d", groups=["canary"]))
    assert problems == ["app@c~2 went offline during the rollout"]


def test_a_process_can_be_recycled_while_it_is_queried(tars_fleet, pool, monkeypatch):
    call_before(monkeypatch, canaries, "ping", pool.stop)
    assert roll_out(tars_fleet) == []


def test_a_host_whose_queried_processes_are_all_recycled_is_judged_by_their_replacements(tars_fleet, pool, monkeypatch):
    def replace_all():
        pool.start()
        pool.start()
        pool.stop()
        pool.master.close()
        with suppress(ValueError), pool.children[0].track("requests"):
            raise ValueError
        tars_fleet.settle()

    call_before(monkeypatch, canaries, "ping", replace_all)
    assert roll_out(tars_fleet) == ["app@c~3 requests: 1 of 1 failed or hung in this stage"]


def test_a_crash_during_the_query_aborts_it(tars_fleet, pool, monkeypatch):
    call_before(monkeypatch, canaries, "ping", lambda: pool.stop(RuntimeError()))
    assert roll_out(tars_fleet) == ["app@c~2 went offline during the rollout"]


def test_a_process_can_be_recycled_before_it_receives_the_value(tars_fleet, pool, monkeypatch):
    publish = PushPipeline.publish

    def recycle_and_publish(pipeline, plan, **options):
        pool.recycle()
        tars_fleet.settle()
        return publish(pipeline, plan, **options)

    monkeypatch.setattr(PushPipeline, "publish", recycle_and_publish)
    assert roll_out(tars_fleet) == []


def test_a_crash_between_recyclings_aborts_it(tars_fleet, pool):
    problems = roll_out(tars_fleet, pool.recycle, lambda: pool.stop(RuntimeError()), pool.start, pool.recycle)
    assert problems == ["app@c~2 has crashed or restarted"]


def test_a_kill_aborts_it_although_the_replacement_has_another_number(tars_fleet, pool):
    link = newest_link(tars_fleet)
    assert roll_out(tars_fleet, pool.start, link.cut, pool.stop) == ["app@c~2 went offline during the rollout"]


@pytest.mark.parametrize(("count", "problems"), [(1, []), (2, ["app@c has crashed or restarted"])])
def test_all_processes_may_exit_together_only_once(tars_fleet, pool, count, problems):
    def restart():
        pool.stop()
        pool.master.close()
        pool.master = add_process(tars_fleet, App, "c", ["canary"])
        pool.start()

    assert roll_out(tars_fleet, *[restart] * count) == problems


def test_recycling_does_not_hide_a_problem(tars_fleet, pool):
    problems = roll_out(tars_fleet, lambda: pool.children[0].set_problem("errors", "many"), pool.recycle)
    assert problems == ["app@c~2 errors: many"]


def test_a_replacement_may_report_the_chronic_problem_of_its_host(tars_fleet, pool):
    def report():
        for live in (pool.master, *pool.children):
            live.set_problem("disk", "91% full")

    report()
    assert roll_out(tars_fleet, pool.start, pool.stop, report) == []
