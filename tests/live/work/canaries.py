"""A canary whose work, callback and clock a test controls."""

import asyncio
import threading
from contextlib import suppress

from tars_settings import Settings
from tests.support.rollouts import abandon_rollout
from tests.support.waiting import wait_until


class Api(Settings, service="api"):
    rate: int = 1
    size: int = 1


class Canary:
    def __init__(self, fleet, clock):
        self.fleet, self.clock = fleet, clock
        self.live = fleet.join(Api, groups=["canary"])

    def start_stage(self, key="rate"):
        """Return the ID of a new rollout, whose first stage stays in effect."""
        earlier = self._rollout_ids()
        abandon_rollout(self.fleet, "api", {key: 7}, ["canary"])
        (rollout_id,) = self._rollout_ids() - earlier
        return rollout_id

    def _rollout_ids(self):
        return {rollout.id for rollout in self.fleet.snapshot().rollouts()}

    def work(self, error=None, **options):
        with suppress(ValueError, asyncio.CancelledError), self.live.track("requests", **options):
            if error:
                raise error

    def begin(self, **options):
        unit = self.live.track("requests", **options)
        unit.__enter__()
        return unit

    def ask(self):
        return self.fleet.ask(self.fleet.workers())["api@test"].work

    def counts(self):
        (work,) = self.ask()
        return work.rollouts

    def wait(self, seconds):
        """Let seconds pass, and return the problems that operators then see."""
        for _ in range(seconds):
            self.clock.advance(1)
            self.fleet.advance(0)
        return self.fleet.workers()[0].status.problems

    def fail_for_a_while(self):
        for _ in range(3):
            self.work(ValueError())
            problems = self.wait(5)
        return problems


class Loader:
    """A callback for `rate` whose calls block until `finish`, and then run `last_step`."""

    def __init__(self, live):
        self.permits = threading.Semaphore(0)
        self.has_begun = threading.Event()
        self.last_step = lambda: None
        live.on_change(self.load, "rate")
        self._runner = live.latest_run.binding.callbacks[-1]

    def load(self, _change):
        self.has_begun.set()
        self.permits.acquire()
        self.last_step()

    def finish(self):
        earlier = self._runner.state.last_call
        self.permits.release()
        wait_until(lambda: self._runner.state.last_call is not earlier)
