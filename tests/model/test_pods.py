"""Random histories of pods that come and go, checked against the manual after every step."""

import os
from itertools import count
from random import Random

import pytest

from tars_settings import Fleet
from tests.support.effects import operation
from tests.support.pods import list_alarms, pod_fleet

HISTORIES = max(3, int(os.environ.get("MODEL_HISTORIES", "0")) // 20)
STEPS = 20
DEPLOYMENTS = ("web", "jobs")
ENDINGS = ("stop", "stop", "stop", "abandon", "crash", "kill")
LIFETIME_S = 600
REPORT_INTERVAL_S = 660


class History:
    """Takes steps on real pods, and keeps its own record of what must follow from them."""

    def __init__(self, pods, random):
        self.pods, self.random = pods, random
        self.serial, self.now_s = count(2), 0
        self.rates = {"app": 1}
        self.running = {}
        """The deployment of each pod."""
        self.lost_at_s = {}
        self.alarms = {}
        """Whether each deployment has a problem once no pod is online. None where the manual allows both."""

    @operation(lambda self: set(self.pods.running))
    def start(self):
        deployment = self.random.choice(DEPLOYMENTS)
        self.pods.start(self._record_start(deployment), deployment)

    @operation(lambda self: set(self.pods.running))
    def end(self):
        name, ending = self.random.choice(list(self.running)), self.random.choice(ENDINGS)
        self._record_end(name, ending)
        getattr(self.pods, ending)(name)

    @operation(lambda self: list_alarms(self.pods.fleet))
    def wait(self):
        seconds = self.random.choice([70, 350, 700])
        self.now_s += seconds
        self.pods.wait(seconds)
        if seconds > REPORT_INTERVAL_S:
            self.alarms |= dict.fromkeys(self.running.values(), True)

    @operation(lambda self: self.pods.fleet.values("app"))
    def push(self):
        scope, rate = self.random.choice(["app", "app@jobs"]), next(self.serial)
        result = self.pods.fleet.push(scope, {"rate": rate}, force=True)
        self.rates[scope] = rate
        holders = [name for name, live in self.pods.running.items() if live.current.rate == rate]
        assert set(result.applied) == {f"app@{self.running[name]}~{name}" for name in holders}

    @operation(lambda self: list_alarms(self.pods.fleet))
    def forget(self):
        fleet = self.pods.fleet
        fleet.forget(worker for worker in fleet.workers() if not worker.is_online)
        self.lost_at_s = {}
        self.alarms = {deployment: self.alarms[deployment] for deployment in self.running.values()}

    @operation(lambda self: self.pods.fleet.values("app"))
    def roll_out(self):
        """One pod ends during the bake time, and another may start before or after that."""
        name, ending = self.random.choice(list(self.running)), self.random.choice(ENDINGS)
        own = self.running[name]
        deployment = self.random.choice([own, own, *DEPLOYMENTS, None])
        if self.rates.pop("app@jobs", None):  # The override would hide the value from canaries.
            self.pods.fleet.push("app@jobs", unset=["rate"], force=True)
        self.forget()  # Lost pods would block the retry of a failed rollout.
        steps = []
        for action in self.random.sample(["end", "start"], 2):
            if action == "end":
                self._record_end(name, ending)
                steps.append(f"{ending} {name}")
            elif deployment:
                steps.append(f"start {self._record_start(deployment)} {deployment}")
        rate, is_replaced = next(self.serial), ending == "stop" and deployment == own
        assert self.pods.passes_canary(rate, steps) == is_replaced, steps
        if is_replaced:
            self.rates["app"] = rate

    def check(self, operator):
        expected = {process: True for process, at_s in self.lost_at_s.items() if self.now_s < at_s + LIFETIME_S}
        for name, deployment in self.running.items():
            assert self.pods.running[name].current.rate == self.rates.get(f"app@{deployment}", self.rates["app"])
            expected[f"{deployment}~{name}"] = False
        listed = list_alarms(operator)
        for deployment, alarm in self.alarms.items():
            if deployment not in self.running.values():
                placeholder = f"{deployment}~0"
                expected[placeholder] = listed[placeholder] if alarm is None else alarm
        assert listed == expected

    def _record_start(self, deployment):
        name = f"p{next(self.serial)}"
        self.running[name], self.alarms[deployment] = deployment, True
        return name

    def _record_end(self, name, ending):
        deployment = self.running.pop(name)
        if ending in ("crash", "kill"):
            self.lost_at_s[f"{deployment}~{name}"] = self.now_s
        if ending != "kill":
            self.alarms[deployment] = ending == "crash"
        elif not self.alarms[deployment]:
            self.alarms[deployment] = None


@pytest.mark.parametrize("number", range(HISTORIES))
@pytest.mark.usefixtures("count_effects")
def test_pods_hold_the_pushed_values_and_operators_list_the_right_ones(number):
    random = Random(f"{number} {os.environ.get('MODEL_SEED', '')}")
    with pod_fleet() as pods:
        history = History(pods, random)
        for _ in range(STEPS):
            steps = [history.start, history.start, history.wait, history.push]
            if history.running:
                steps += [history.end, history.roll_out]
            random.choice(steps)()
            pods.fleet.settle()
            history.check(pods.fleet)
        with Fleet() as newcomer:
            history.check(newcomer)
