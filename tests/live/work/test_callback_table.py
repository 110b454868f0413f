"""What counts as a canary's work: the verdict of `--require-work` for each callback, traffic and value.

A stage should pass if, and only if, the value is good and some work has used it. Times are in milliseconds since the
value's arrival. Traffic uses the old value until the callback returns.
"""

from collections import defaultdict
from functools import partial
from typing import NamedTuple

import pytest

from tars_settings.fleet.rollout.verdict import is_untested, judge_stage
from tests.live.work.canaries import Loader


class Job(NamedTuple):
    begin_ms: int
    end_ms: int


class Callback(NamedTuple):
    returns_ms: int
    starts: Job | None = None
    """A job with the new value, in another thread."""
    ends: Job | None = None
    """A job with the old value."""


CALLBACKS = {
    "none": Callback(0),
    "instant": Callback(3),
    "0.1 s": Callback(100),
    "slow": Callback(3000),
    "starts a thread": Callback(3, starts=Job(2, 500)),
    "restarts the only job": Callback(3, starts=Job(2, 500), ends=Job(-900, 1)),
    "waits for a pool": Callback(1000, starts=Job(2, 999)),
}
TRAFFIC = {
    "busy": [Job(at_ms, at_ms + 29) for at_ms in range(-975, 10_000, 30)],
    "sparse": [Job(at_ms, at_ms + 200) for at_ms in range(-1950, 10_000, 2000)],
    "no traffic": [],
}
VALUES = ("good", "failing", "silencing")

WRONG_CELLS = {
    ("0.1 s", "sparse", "silencing"),  # Promoted: the old source's last job looks like one that the callback started.
    ("restarts the only job", "no traffic", "good"),  # Aborted: the new job looks like busy traffic.
    ("waits for a pool", "no traffic", "good"),  # Aborted: the pool's job looks like traffic during a slow callback.
}
"""The reference lists them under "Counted work"."""


def plan_job(steps, canary, job, error=None):
    unit = canary.live.track("jobs")
    steps[job.begin_ms].append(unit.__enter__)
    steps[job.end_ms].append(partial(unit.__exit__, error and type(error), error, None))


def passes_stage(canary):
    fleet = canary.fleet
    (rollout,), (worker,) = fleet.snapshot().rollouts(), fleet.workers()
    verdict = judge_stage("api@canary", rollout.id, [worker], {worker: fleet.ask([worker])[worker.name]})
    return not verdict.problems and not is_untested(verdict.work)


@pytest.mark.parametrize("value", VALUES)
@pytest.mark.parametrize("traffic", TRAFFIC)
@pytest.mark.parametrize("name", CALLBACKS)
def test_a_stage_passes_only_if_a_good_value_has_done_work(canary, name, traffic, value):
    callback, steps = CALLBACKS[name], defaultdict(list)
    steps[0].append(canary.start_stage)
    if callback.returns_ms:
        steps[callback.returns_ms].append(Loader(canary.live).finish)
    old_jobs = [job for job in TRAFFIC[traffic] if job.begin_ms < callback.returns_ms]
    new_jobs = [job for job in TRAFFIC[traffic] if job.begin_ms >= callback.returns_ms]
    if callback.ends:
        old_jobs.append(callback.ends)
    if callback.starts:
        new_jobs.append(callback.starts)
    for job in old_jobs:
        plan_job(steps, canary, job)
    if value != "silencing":
        for job in new_jobs:
            plan_job(steps, canary, job, ValueError() if value == "failing" else None)

    now_ms = min(steps)
    for at_ms in sorted(steps):
        canary.clock.advance((at_ms - now_ms) / 1000)
        now_ms = at_ms
        for step in steps[at_ms]:
            step()

    should_pass = value == "good" and bool(new_jobs)
    is_wrong = passes_stage(canary) != should_pass
    assert is_wrong == ((name, traffic, value) in WRONG_CELLS)
