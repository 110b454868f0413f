"""Pods leave no workers behind, and during a rollout each needs a replacement in its deployment (H10)."""

from dataclasses import replace

import pytest

from tars_settings import Live, Settings
from tars_settings.config import resolve_config
from tests.support.virtual_time import VirtualTime


class App(Settings, service="app"):
    rate: int = 1


class Pods:
    def __init__(self, fleet):
        self._fleet = fleet
        self.running = {}

    def start(self, name, deployment="web"):
        config = resolve_config({}, self._fleet.environment(name, ["canary"]))
        self.running[name] = Live(App, config=replace(config, deployment=deployment)).start()
        assert self.running[name].wait_until_ready(10)
        self._fleet.settle()

    def stop(self, name):
        self.running.pop(name).close()
        self._fleet.settle()

    def crash(self, name):
        self.running.pop(name).__exit__(ValueError, ValueError(), None)
        self._fleet.settle()

    def list_problems(self):
        workers = self._fleet.workers("app")
        return {it.process: any(note.is_problem for note in self._fleet.notes(it)) for it in workers}


@pytest.fixture
def pods(tars_fleet):
    clock = VirtualTime(tars_fleet.broker)
    with clock.installed():
        clock.skip_timeouts_of(tars_fleet)
        pods = Pods(tars_fleet)
        pods.start("a")
        pods.start("b")
        yield pods


def test_pods_share_the_scope_of_their_deployment(tars_fleet, pods):
    pods.start("c", "jobs")
    assert tars_fleet.push("app@web", {"rate": 7}).applied == ("app@web~a", "app@web~b")
    assert [live.current.rate for live in pods.running.values()] == [7, 7, 1]


def test_only_a_placeholder_remains_after_the_last_pod(pods):
    pods.stop("a")
    assert pods.list_problems() == {"web~b": False}
    pods.stop("b")
    assert pods.list_problems() == {"web~0": False}


def test_the_placeholder_has_a_problem_if_the_last_pod_has_crashed(pods):
    pods.stop("a")
    pods.crash("b")
    assert pods.list_problems() == {"web~0": True, "web~b": True}


@pytest.mark.parametrize(
    ("steps", "passes"),
    [
        ("stop a, start c", True),
        ("start c, start d, stop a, stop b", True),
        ("stop a, start a", True),
        ("stop a", False),
        ("stop a, stop b, start c", False),
        ("stop a, start c jobs", False),
        ("crash a, start c", False),
        ("stop a, start c, stop c, start d", False),
        ("stop a, start a, stop a, start c", False),
    ],
)
def test_each_canary_pod_may_be_replaced_once(tars_fleet, pods, steps, passes):
    remaining = steps.split(", ")

    def on_progress(progress):
        while remaining and progress.bake_left_s is not None:
            action, *arguments = remaining.pop(0).split()
            getattr(pods, action)(*arguments)

    result = tars_fleet.roll_out("app", {"rate": 7}, canary=["canary"], bake_s=0, force=True, on_progress=on_progress)
    assert (not result.problems) == passes
