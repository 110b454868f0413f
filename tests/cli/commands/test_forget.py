"""`status --forget` removes the workers that are gone, and says which."""

import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace
from pydantic import field_validator

from tars_settings.protocol.status import Status
from tests.support.brokers import Mosquitto
from tests.support.command_line import Person, SttSettings, invent_worker, read_status
from tests.support.runtimes import SetRuntime, SkewedClock
from tests.support.waiting import wait_until
from tests.support.worker_mishaps import stop_completely

Join = Callable[..., Any]


def miss_a_push(ann: Person, broker: Mosquitto, set_runtime: SetRuntime) -> None:
    """Push a value that some worker does not acknowledge, and let its grace period pass."""
    ann.type("push", "stt-worker", "silence_s=2", "--force", "--timeout", "1s", exit_code=1)
    set_runtime(broker.url, clock=SkewedClock(30), query_timeout_s=0.1, preflight_timeout_s=0.1)


def test_workers_that_missed_a_push_and_do_not_respond_are_removed(
    ann: Person, broker: Mosquitto, set_runtime: SetRuntime, tmp_path: Path
) -> None:
    dead = Status("ready", at=int(time.time()), answers=True)
    for number in range(10):
        invent_worker(ann.fleet, broker, f"g{number}", dead)
    invent_worker(ann.fleet, broker, "old", replace(dead, answers=False))
    assert "No worker was removed." in ann.type("status", "--forget"), "nothing suggests yet that they are gone"
    miss_a_push(ann, broker, set_runtime)
    assert Person("reader", tmp_path, ann.fleet).read("status", "--forget", exit_code=1)["forgotten"] == []
    assert ann.read("status", "--forget", exit_code=1)["forgotten"] == [f"stt-worker@g{n}" for n in range(10)]
    assert "Kept stt-worker@old: missed a push, but cannot be queried" in ann.type("status", "--forget", exit_code=1)


def test_a_silent_worker_that_responds_is_kept(
    ann: Person, join: Join, broker: Mosquitto, set_runtime: SetRuntime
) -> None:
    set_runtime(broker.url, clock=SkewedClock(-3600))
    join("kitchen")
    set_runtime(broker.url, clock=time)
    invent_worker(ann.fleet, broker, "attic", Status("offline"))
    lines = ann.run("status", "--forget").stdout.splitlines()
    assert lines[:2] == ["Removed stt-worker@attic: offline.", "Kept stt-worker@kitchen: still running."]


def test_a_blocked_worker_that_was_removed_reappears(
    ann: Person, join: Join, broker: Mosquitto, set_runtime: SetRuntime
) -> None:
    released = threading.Event()

    class Blocking(SttSettings, service="stt-worker"):
        @field_validator("silence_s")
        @classmethod
        def _block(cls, silence_s: float) -> float:
            assert silence_s == 1 or released.wait(60)
            return silence_s

    join("kitchen", Blocking)
    try:
        miss_a_push(ann, broker, set_runtime)
        assert "Removed stt-worker@kitchen: missed a push and did not respond" in ann.type("status", "--forget")
    finally:
        released.set()
    wait_until(lambda: read_status(ann.fleet, broker, "stt-worker", "kitchen").state == "ready")


def test_a_deletion_that_the_broker_drops_is_not_called_a_removal(
    ann: Person, broker: Mosquitto, monkeypatch: pytest.MonkeyPatch
) -> None:
    invent_worker(ann.fleet, broker, "attic", Status("offline"))
    monkeypatch.setattr("tars_settings.connection.mqtt.Connection.publish", lambda *_, **__: None)
    monkeypatch.setattr("tars_settings.fleet.observer.batch.RETRY_DELAYS_S", ())
    result = ann.read("status", "--forget", exit_code=1)
    assert result["forgotten"] == []
    assert "still has the status of stt-worker@attic" in result["problems"][0]


def test_the_hint_for_a_missing_worker_works_if_the_broker_has_lost_its_whole_service(ann, join, broker, tmp_path):
    for name in ("ben", "eve"):
        ann.type("keys", "add", name, Person(name, tmp_path, ann.fleet).read("keys", "new")["public_key"])
    stop_completely(join("attic"))
    wait_until(lambda: "offline" in ann.type("status"))
    broker.forget(*broker.retained("system/config/stt-worker/#"))
    assert "`tars-settings status stt-worker --forget`" in ann.run("keys", "remove", "ben").output
    ann.type("status", "stt-worker", "--forget")
    assert "--forget" not in ann.type("keys", "remove", "eve")
