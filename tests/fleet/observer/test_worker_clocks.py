"""Workers whose clock is wrong for a while, as operators see them."""

import time

import pytest

from tars_settings import Fleet, Settings, join
from tars_settings.connection import client
from tars_settings.protocol.journal import Delta
from tars_settings.testing import InMemoryFleet
from tests.support.operators import publish_deltas
from tests.support.runtimes import SetRuntime, SkewedClock, change_runtime
from tests.support.waiting import wait_until


class SttSettings(Settings, service="stt-worker"):
    language: str = "en"
    volume: int = 0


def find_problems() -> list[str]:
    """Return the problems that a new command shows."""
    with Fleet() as operator:
        return [problem for worker in operator.workers() for problem in operator.find_problems(worker)]


def test_operators_see_which_temporary_values_a_wrong_clock_has_ended(tars_fleet: InMemoryFleet) -> None:
    with join(SttSettings) as live:
        tars_fleet.push("stt-worker", {"language": "fr"}, for_s=3600)
        tars_fleet.push("stt-worker@test", {"volume": 1}, for_s=3600)
        change_runtime(live, clock=SkewedClock(7200))
        tars_fleet.push("stt-worker@test", {"volume": 2})
        assert live.current == SttSettings(language="en", volume=2)
        change_runtime(live, clock=SkewedClock(0))
        tars_fleet.push("stt-worker@test", {"volume": 3})
        advice = "expired temporary overrides early because of clock skew: push language to stt-worker again"
        wait_until(lambda: find_problems() == [advice])
        tars_fleet.push("stt-worker", {"language": "fr"}, for_s=1800)
        assert live.current.language == "fr"
        wait_until(lambda: find_problems() == [])


def test_a_worker_reports_again_when_its_clock_has_been_corrected(
    tars_fleet: InMemoryFleet, monkeypatch: pytest.MonkeyPatch, set_runtime: SetRuntime
) -> None:
    monkeypatch.setattr(client, "MAX_WAIT_S", 0.05)
    url = tars_fleet.config.broker
    set_runtime(url, clock=SkewedClock(-3600))
    with join(SttSettings) as live:
        set_runtime(url, clock=SkewedClock(0))  # for operators
        wait_until(lambda: "has not reported for more than 25 minutes" in str(find_problems()))
        change_runtime(live, clock=SkewedClock(0))
        wait_until(lambda: find_problems() == [])


def test_an_open_fleet_names_an_older_push_that_wins_until_the_next_push(tars_fleet: InMemoryFleet) -> None:
    with Fleet() as operator:
        operator.push("stt-worker", {"volume": 1}, force=True)
        assert "has replaced the later revision" not in str(operator.problems)
        now = int(time.time())
        concurrent = Delta(10, now - 600, values={"volume": 4}, after=1), Delta(9, now, values={"volume": 5}, after=1)
        publish_deltas(operator, "stt-worker", *concurrent)
        assert "has replaced the later revision" in str(operator.problems)
        operator.push("stt-worker", {"volume": 3}, force=True)
        assert "has replaced the later revision" not in str(operator.problems)
