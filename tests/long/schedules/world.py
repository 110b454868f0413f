"""What a scenario runs in: a broker, a fleet, one operator, and the applications that the scenario adds."""

import io
import logging
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from itertools import count
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any
from unittest.mock import patch

from tars_settings import Fleet
from tars_settings.connection import backoff
from tests.long.schedules.application import BAD, SECRET, SERVICE, Application
from tests.long.schedules.promises import AcceptedRace, Verdict, is_applied, is_failed, judge, require, require_soon
from tests.long.schedules.schedule import Schedule
from tests.support.brokers import Mosquitto
from tests.support.fleets import BrokerFleet
from tests.support.waiting import wait_until


class World:
    def __init__(self, schedule: Schedule, fleet: BrokerFleet, operator: Fleet, cleanup: ExitStack) -> None:
        self.schedule = schedule
        self.random = schedule.random
        self.fleet = fleet
        self.operator = operator
        self.cleanup = cleanup
        self.accepted: list[AcceptedRace] = []
        self._numbers = count(1)

    def join(self, host: str = "pi-1", *, joins_object: bool | None = None, **config: Any) -> Application:
        """Return an application that has not started. By default, the seed decides whether it joins an object."""
        if joins_object is None:
            joins_object = self.random.choice([False, True])
        own = replace(self.operator.config, writer_key=None, instance=host, state_dir=self.fleet.state_dir(host))
        env_file = self.fleet.directory / f"{host}.env"
        app = Application(self.schedule, replace(own, **config), env_file, joins_object=joins_object)
        self.cleanup.callback(app.live.close)
        return app

    def start(self, app: Application) -> Application:
        """Start an application, and return it once the operator sees it."""
        app.start()
        app.live.wait_until_ready()
        wait_until(lambda: self.is_ready(app))
        return app

    def is_ready(self, app: Application) -> bool:
        workers = self.operator.workers(SERVICE)
        return any(worker.name == app.name and worker.is_online and worker.status.schemas for worker in workers)

    def good_value(self) -> str:
        return f"good-{next(self._numbers)}"

    def any_value(self) -> str:
        """Return a new value, which may fail to load."""
        return self.random.choice([self.good_value(), f"{BAD}-{next(self._numbers)}"])

    def push(self, app: Application, value: str, key: str = "model", *, may_be_offline: bool = False) -> Verdict:
        """Push a value, and follow the push until it has been applied or has failed. A model comes with a secret."""
        values = {key: value, "code": f"{SECRET}-{value}"} if key == "model" else {key: value}
        result = self.operator.push(SERVICE, values, force=True)

        def has_ended() -> bool:
            nonlocal result
            if is_applied(result, app.name) or is_failed(result, app.name):
                return True
            if may_be_offline and not result.waiting and not result.running:
                return True
            result = self.operator.follow_push(SERVICE, result.epoch)
            return False

        require_soon(has_ended, "a push ends", lambda: (result, app.calls[-2:]))
        return Verdict(value, is_applied(result, app.name), is_failed(result, app.name), app.values, tuple(app.calls))

    def check(self, app: Application, *verdicts: Verdict) -> None:
        """Judge verdicts on a running application, and leave it with values that load."""
        # Calls are made one at a time, so after the call for one more push, no earlier call can still come.
        last = self.good_value()
        self.operator.push(SERVICE, {"model": last, "voice": self.good_value()}, force=True)
        require_soon(lambda: app.has_tried(last), "the last change reaches the callback", lambda: app.calls)
        for verdict in verdicts:
            if race := judge(verdict, app.calls, app.first_values):
                self.accepted.append(race)


@contextmanager
def open_world(schedule: Schedule) -> Iterator[World]:
    """Yield a new world. At its end, check what the library has logged. Raises BrokenPromiseError."""
    with ExitStack() as cleanup:
        log = cleanup.enter_context(capture_log())
        cleanup.enter_context(patch.object(backoff, "FIRST_DELAY_S", 0.01))
        directory = Path(cleanup.enter_context(TemporaryDirectory()))
        fleet = BrokerFleet(cleanup.enter_context(Mosquitto()), directory)
        yield World(schedule, fleet, cleanup.enter_context(fleet.operator()), cleanup)
    for line in log.getvalue().splitlines():
        require(SECRET not in line, "the log shows no secret", line)
        require("please report" not in line, "the library meets no unexpected error", log.getvalue())


@contextmanager
def capture_log() -> Iterator[io.StringIO]:
    log = io.StringIO()
    logger, handler = logging.getLogger("tars_settings"), logging.StreamHandler(log)
    logger.addHandler(handler)
    try:
        yield log
    finally:
        logger.removeHandler(handler)
