"""Pre-flight validation queries one worker of each kind, and reports when it got no response."""

import os
import subprocess
import sys
from collections.abc import Iterator
from typing import Any
from unittest.mock import patch

import pytest
from msgspec.structs import replace

from tars_settings import Fleet, PushError
from tars_settings.fleet import queries
from tars_settings.fleet.snapshot import notes
from tars_settings.fleet.snapshot.workers import Worker
from tars_settings.ui.answers import describe_result
from tests.fleet.test_queries import Join, ModelSettings, SilentSettings
from tests.support.brokers import Mosquitto
from tests.support.command_line import Person, invent_worker
from tests.support.runtimes import SetRuntime, change_runtime
from tests.support.waiting import wait_until

SERVICE = "stt-worker"
WARNING = "Pre-flight validation was incomplete: no response from stt-worker@attic."
CRASHES_SLOWLY = """
import os, time
from pydantic import field_validator
from tars_settings import Settings, join

class Stt(Settings, service="stt-worker"):
    model: str = "base"

    @field_validator("model")
    @classmethod
    def load(cls, model):
        if model == "huge":
            time.sleep(1.5)
            os._exit(1)
        return model

with join(Stt):
    time.sleep(90)
"""
Asked = list[tuple[str, float]]


@pytest.fixture
def fleet(ann: Person) -> Iterator[Fleet]:
    with patch.dict(os.environ, ann.environment), Fleet() as fleet:
        yield fleet


@pytest.fixture
def asked(monkeypatch: pytest.MonkeyPatch) -> Asked:
    """The process and the timeout of each pre-flight query."""
    asked: Asked = []
    exchange = queries._exchange

    def record(observer: Any, signer: Any, workers: list[Worker], timeout_s: float, prefix: str, fields: Any) -> Any:
        asked.extend((worker.process, timeout_s) for worker in workers if "values" in fields)
        return exchange(observer, signer, workers, timeout_s, prefix, fields)

    monkeypatch.setattr(queries, "_exchange", record)
    return asked


def wait_for(fleet: Fleet, count: int) -> list[Worker]:
    wait_until(lambda: sum(worker.status.state == "ready" for worker in fleet.workers()) == count)
    return fleet.workers()


def test_one_worker_of_each_kind_is_queried(join: Join, fleet: Fleet, asked: Asked) -> None:
    for number in range(8):
        join(f"pi-{number}", ModelSettings)
    wait_for(fleet, 8)
    assert fleet.check(SERVICE, {"model": "large"}) == ()
    assert [name for name, _ in asked] == ["pi-0"]
    join("pi-8", ModelSettings, TARS_SETTINGS_GROUPS="berlin")
    wait_for(fleet, 9)
    asked.clear()
    assert fleet.push(SERVICE, {"model": "large"}).unvalidated == ()
    assert [name for name, _ in asked] == ["pi-0", "pi-8"]


def test_a_sample_that_only_overrides_the_value_is_reported(
    join: Join, fleet: Fleet, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(queries, "MAX_ASKED", 1)
    join("attic", ModelSettings, STT_MODEL="base")
    join("hall", ModelSettings)
    wait_for(fleet, 2)
    assert fleet.check(SERVICE, {"model": "huge"}) == ("stt-worker@hall",)


def test_a_value_that_crashes_a_worker_slowly_is_not_published(ann: Person, fleet: Fleet) -> None:
    change_runtime(fleet, query_timeout_s=0.01, preflight_timeout_s=60.0)
    environment = {**os.environ, **ann.fleet, "TARS_SETTINGS_STATE_DIR": str(ann.state_dir / "worker")}
    with subprocess.Popen([sys.executable, "-c", CRASHES_SLOWLY], env=environment) as process:
        try:
            wait_until(lambda: any(w.status.state == "ready" for w in fleet.workers()), 60)
            with pytest.raises(PushError, match="went offline or restarted while validating"):
                fleet.push(SERVICE, {"model": "huge"})
        finally:
            process.kill()
    assert fleet.history(SERVICE) == []


def test_every_interface_reports_a_worker_that_was_not_queried(ann: Person, join: Join, fleet: Fleet) -> None:
    join("attic", SilentSettings)
    wait_for(fleet, 1)
    result = fleet.push(SERVICE, {"vad_threshold": 0.6})
    assert (result.unvalidated, result.is_ok) == (("stt-worker@attic",), True)
    assert fleet.follow_push(SERVICE, result.epoch) == result
    assert describe_result(result).warnings == (WARNING,)
    assert WARNING in ann.type("push", SERVICE, "vad_threshold=0.7")
    assert ann.read("push", SERVICE, "vad_threshold=0.8")["unvalidated"] == ["stt-worker@attic"]
    assert ann.read("push", SERVICE, "vad_threshold=0.4", "--force")["unvalidated"] == []


def test_a_dead_worker_is_reported_and_delays_only_one_push(
    ann: Person, join: Join, fleet: Fleet, broker: Mosquitto, asked: Asked, set_runtime: SetRuntime
) -> None:
    join("kitchen", ModelSettings)
    invent_worker(ann.fleet, broker, "attic", wait_for(fleet, 1)[0].status)
    wait_for(fleet, 2)
    change_runtime(fleet, query_timeout_s=0.1, preflight_timeout_s=0.2)
    assert fleet.push(SERVICE, {"model": "large"}, timeout_s=0).warnings == (WARNING,)
    wait_until(lambda: fleet.snapshot().is_up_to_date(fleet.workers()[1]))
    set_runtime(broker.url, query_timeout_s=30.0)
    assert "stt-worker@kitchen would reject" in ann.type("push", SERVICE, "model=huge", exit_code=1)
    assert asked == [("attic", 0.2), ("kitchen", 30.0)]


def test_an_overdue_worker_gets_the_short_timeout(
    ann: Person, join: Join, fleet: Fleet, broker: Mosquitto, asked: Asked, monkeypatch: pytest.MonkeyPatch
) -> None:
    join("kitchen", ModelSettings)
    invent_worker(ann.fleet, broker, "attic", replace(wait_for(fleet, 1)[0].status, groups=("berlin",)))
    wait_for(fleet, 2)
    fleet.push("stt-worker@berlin", {"model": "large"}, force=True, timeout_s=0)
    monkeypatch.setattr(notes, "GRACE_PERIOD_S", 0)
    change_runtime(fleet, query_timeout_s=0.1, preflight_timeout_s=30.0)
    assert fleet.check(SERVICE, {"model": "base"}) == ("stt-worker@attic",)
    assert asked == [("kitchen", 30.0), ("attic", 0.1)]


def test_a_worker_that_missed_another_query_is_still_queried(
    ann: Person, join: Join, fleet: Fleet, broker: Mosquitto, asked: Asked
) -> None:
    join("kitchen", ModelSettings)
    invent_worker(ann.fleet, broker, "attic", wait_for(fleet, 1)[0].status)
    change_runtime(fleet, query_timeout_s=0.1, preflight_timeout_s=0.1)
    assert fleet.ask(wait_for(fleet, 2)[:1]) == {}
    for _ in range(2):
        assert fleet.check("stt-worker@attic", {"model": "large"}) == ("stt-worker@attic",)
    assert asked == [("attic", 0.1)]
