"""Pre-flight validation queries one worker of each kind, and reports what it could not validate."""

import dataclasses
import os
import subprocess
import sys
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any
from unittest.mock import patch

import pytest
from msgspec.structs import replace

from tars_settings import Fleet, PushError, Signer
from tars_settings.fleet.push import preflight
from tars_settings.fleet.push.result import WorkerKey
from tars_settings.fleet.snapshot import health
from tars_settings.fleet.snapshot.workers import Worker
from tars_settings.ui.responses import describe_result
from tests.fleet.queried_settings import ModelSettings, SilentSettings
from tests.support.brokers import Mosquitto
from tests.support.command_line import Person, TtsSettings, invent_worker
from tests.support.runtimes import SetRuntime, change_runtime
from tests.support.waiting import wait_until
from tests.support.worker_mishaps import exit_without_closing, stop_completely

SERVICE = "stt-worker"
ATTIC = "stt-worker@attic"
WARNING = "Pre-flight validation was incomplete on stt-worker@attic: {}."
DISABLED = "queries are disabled or unsupported"
OVERRIDDEN = "{} is overridden, so its new value was checked only against the schema"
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
            time.sleep(0.3)
            os._exit(1)
        return model

with join(Stt):
    time.sleep(90)
"""
Join = Callable[..., Any]
Asked = list[tuple[str, float]]


@pytest.fixture
def fleet(ann: Person) -> Iterator[Fleet]:
    with patch.dict(os.environ, ann.environment), Fleet() as fleet:
        yield fleet


@pytest.fixture
def asked(monkeypatch: pytest.MonkeyPatch) -> Asked:
    """The process and the timeout of each pre-flight query."""
    asked: Asked = []
    exchange = preflight.exchange

    def record(observer: Any, signer: Any, workers: list[Worker], timeout_s: float, prefix: str, fields: Any) -> Any:
        asked.extend((worker.process, timeout_s) for worker in workers if "values" in fields)
        return exchange(observer, signer, workers, timeout_s, prefix, fields)

    monkeypatch.setattr(preflight, "exchange", record)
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


def override(fleet: Fleet, scope: str, values: dict[str, Any]) -> None:
    assert fleet.push(scope, values, force=True, timeout_s=60).is_ok


@pytest.mark.parametrize("source", ["environment", "stt-worker@berlin", ATTIC])
def test_a_worker_that_would_use_the_value_is_queried_first(
    source: str, join: Join, fleet: Fleet, asked: Asked
) -> None:
    variables = {"STT_MODEL": "base"} if source == "environment" else {"TARS_SETTINGS_GROUPS": "berlin"}
    join("attic", ModelSettings, **variables)
    join("hall", ModelSettings)
    wait_for(fleet, 2)
    if source != "environment":
        override(fleet, source, {"model": "base"})
    with pytest.raises(PushError, match=r"^stt-worker@hall would reject model"):
        fleet.check(SERVICE, {"model": "huge"})
    assert [name for name, _ in asked] == ["hall"]
    assert fleet.check(SERVICE, {"model": "large"}) == ()


@pytest.mark.parametrize("scope", [SERVICE, "_all"])
@pytest.mark.parametrize("stronger", ["stt-worker@berlin", ATTIC])
def test_a_value_that_another_scope_overrides_on_every_worker_is_validated(
    scope: str, stronger: str, join: Join, fleet: Fleet
) -> None:
    attic = join("attic", ModelSettings, TARS_SETTINGS_GROUPS="berlin")
    wait_for(fleet, 1)
    override(fleet, stronger, {"model": "base"})
    result = fleet.push(scope, {"model": "huge", "silence_s": 2}, strict=False)
    [warning] = result.warnings
    assert "without its override, stt-worker@attic would reject model" in warning
    assert result.is_ok
    assert (attic.current.model, attic.current.silence_s) == ("base", 2)
    assert fleet.push(scope, {"model": "large"}).unvalidated == ()
    assert attic.current.model == "base"
    # The worker's own scope cannot simulate a removal from another scope.
    assert fleet.check(scope, {"model": "huge"}, ["silence_s"]) == (
        WorkerKey(ATTIC, "model", OVERRIDDEN.format("model")),
    )


def test_overridden_keys_share_one_warning(ann: Person, join: Join, fleet: Fleet) -> None:
    join("attic", ModelSettings, STT_MODEL="base", STT_SILENCE_S="3")
    wait_for(fleet, 1)
    result = fleet.push(SERVICE, {"model": "large", "silence_s": 2})
    assert [it.key for it in result.unvalidated] == ["model", "silence_s"]
    assert result.warnings == (
        WARNING.format("model, silence_s are overridden, so their new values were checked only against the schema"),
    )


def test_a_value_that_every_environment_overrides_is_reported(ann: Person, join: Join, fleet: Fleet) -> None:
    join("attic", ModelSettings, STT_MODEL="base", STT_AUDIO__GAIN="2")
    wait_for(fleet, 1)
    assert WARNING.format(OVERRIDDEN.format("model")) in ann.type("push", SERVICE, "model=huge", "silence_s=2")
    wait_until(lambda: fleet.values(SERVICE) and fleet.snapshot().is_up_to_date(fleet.workers()[0]))
    assert [it.key for it in fleet.check(SERVICE, {"audio": {"gain": 3}, "silence_s": 3})] == ["audio"]
    override(fleet, ATTIC, {"model": "base"})
    assert [it.key for it in fleet.check(SERVICE, {"model": "large"})] == ["model"]


def test_workers_that_override_different_keys_validate_the_push_together(join: Join, fleet: Fleet) -> None:
    join("attic", ModelSettings, STT_MODEL="base")
    join("hall", ModelSettings, STT_SILENCE_S="3")
    wait_for(fleet, 2)
    assert fleet.check(SERVICE, {"model": "large", "silence_s": 2}) == ()


def test_classes_beyond_the_sample_are_reported(join: Join, fleet: Fleet, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(preflight, "MAX_ASKED", 1)
    join("attic", ModelSettings)
    join("hall")
    wait_for(fleet, 2)
    reason = "not queried, because the limit is 1 worker"
    assert fleet.check(SERVICE, {"silence_s": 2}) == (WorkerKey("stt-worker@hall", "", reason),)


def test_a_worker_that_was_skipped_after_a_timeout_is_not_called_unresponsive(
    ann: Person, join: Join, fleet: Fleet, broker: Mosquitto
) -> None:
    join("kitchen", ModelSettings)
    invent_worker(ann.fleet, broker, "attic", replace(wait_for(fleet, 1)[0].status, groups=("berlin",)))
    wait_for(fleet, 2)
    change_runtime(fleet, query_timeout_s=0.1, preflight_timeout_s=0.1)
    assert fleet.push(SERVICE, {"model": "large"}, timeout_s=0).warnings == (
        WARNING.format("no response"),
        "Pre-flight validation was incomplete on stt-worker@kitchen: not queried, because another worker timed out.",
    )


def test_a_push_to_all_that_no_worker_defines_says_so(ann: Person, join: Join) -> None:
    join("attic")
    join("hall", TtsSettings)
    output = ann.type("push", "_all", "nosuch=1", "--force")
    assert "0 of 2 workers applied it" in output
    assert "has no setting nosuch" in output
    assert "doctor" not in output
    result = ann.read("push", "_all", "voice=joe")
    assert (result["applied"], result["unknown"]) == (["tts-worker@hall"], [])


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
    assert (result.unvalidated, result.is_ok) == ((WorkerKey(ATTIC, "", DISABLED),), True)
    assert fleet.follow_push(SERVICE, result.epoch) == result
    assert describe_result(fleet.snapshot(), result).warnings == (WARNING.format(DISABLED),)
    assert WARNING.format(DISABLED) in ann.type("push", SERVICE, "vad_threshold=0.7")
    assert ann.read("push", SERVICE, "vad_threshold=0.8")["unvalidated"] == [
        {"worker": ATTIC, "key": "", "message": DISABLED}
    ]
    assert ann.read("push", SERVICE, "vad_threshold=0.4", "--force")["unvalidated"] == []


def test_a_dead_worker_is_reported_and_delays_only_one_push(
    ann: Person, join: Join, fleet: Fleet, broker: Mosquitto, asked: Asked, set_runtime: SetRuntime
) -> None:
    join("kitchen", ModelSettings)
    invent_worker(ann.fleet, broker, "attic", wait_for(fleet, 1)[0].status)
    wait_for(fleet, 2)
    change_runtime(fleet, query_timeout_s=0.1, preflight_timeout_s=0.2)
    assert fleet.push(SERVICE, {"model": "large"}, timeout_s=0).warnings == (WARNING.format("no response"),)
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
    monkeypatch.setattr(health, "GRACE_PERIOD_S", 0)
    change_runtime(fleet, query_timeout_s=0.1, preflight_timeout_s=30.0)
    assert fleet.check(SERVICE, {"model": "large"}) == (WorkerKey(ATTIC, "", "no response"),)
    assert asked == [("kitchen", 30.0), ("attic", 0.1)]


def test_a_worker_that_missed_another_query_is_still_queried(
    ann: Person, join: Join, fleet: Fleet, broker: Mosquitto, asked: Asked
) -> None:
    join("kitchen", ModelSettings)
    invent_worker(ann.fleet, broker, "attic", wait_for(fleet, 1)[0].status)
    change_runtime(fleet, query_timeout_s=0.1, preflight_timeout_s=0.1)
    assert fleet.ask(wait_for(fleet, 2)[:1]) == {}
    for reason in "no response", "no response to an earlier query":
        assert fleet.check(ATTIC, {"model": "large"}) == (WorkerKey(ATTIC, "", reason),)
    assert asked == [("attic", 0.1)]


@pytest.mark.parametrize("has_key", [False, True])
def test_check_says_that_it_queried_nobody_for_an_operator_without_permission(
    fleet: Fleet, join: Join, asked: Asked, has_key: bool
) -> None:
    join("attic", ModelSettings), join("kitchen", ModelSettings)
    wait_for(fleet, 2)
    signer = Signer(bytes(32))
    fleet.keys.add("ben", signer.public_key, ["tts-worker"])
    with Fleet(dataclasses.replace(fleet.config, writer_key=signer if has_key else None)) as reader:
        assert [it.worker for it in reader.check(SERVICE, {"model": "huge"})] == [ATTIC]
        assert reader.check(SERVICE, {"model": "huge"}, ask=False) == ()
    assert asked == []


def lose_queries(monkeypatch, *mishaps):
    """Replace each of the next pre-flight queries with a mishap. It must block until the operator has seen it."""
    exchange, remaining = preflight.exchange, list(mishaps)

    def lose(*arguments):
        if not remaining:
            return exchange(*arguments)
        remaining.pop(0)()
        return {}

    monkeypatch.setattr(preflight, "exchange", lose)


def and_be_noticed(fleet, action, live):
    """Return a mishap for `lose_queries` that changes a worker's status."""

    def mishap():
        before = fleet.workers()
        action(live)
        wait_until(lambda: fleet.workers() != before)

    return mishap


def report_again(live):
    """Publish a new status without having gone offline, as after the reconnect for a second class."""
    live.set_problem("microphone", "not connected")


@pytest.mark.parametrize(("action", "validator"), [(stop_completely, "hall"), (report_again, "attic")])
@pytest.mark.parametrize("model", ["large", "huge"])
def test_a_query_that_a_healthy_worker_has_missed_is_repeated(
    join, fleet, asked, monkeypatch, action, validator, model
):
    attic, hall = join("attic", ModelSettings), join("hall", ModelSettings)
    wait_for(fleet, 2)
    lose_queries(monkeypatch, and_be_noticed(fleet, action, attic))
    if model == "large":
        assert (fleet.push(SERVICE, {"model": model}).unvalidated, hall.current.model) == ((), model)
    else:
        with pytest.raises(PushError, match=f"{validator} would reject"):
            fleet.push(SERVICE, {"model": model})
        assert fleet.history(SERVICE) == []
    assert [name for name, _ in asked] == [validator]


def test_the_clean_exit_of_the_only_worker_lets_no_value_through(join, fleet, monkeypatch):
    attic = join("attic", ModelSettings)
    wait_for(fleet, 1)
    lose_queries(monkeypatch, and_be_noticed(fleet, stop_completely, attic))
    with pytest.raises(PushError, match="went offline or restarted while validating"):
        fleet.push(SERVICE, {"model": "huge"})
    assert fleet.history(SERVICE) == []


@pytest.mark.parametrize(
    "actions", [[exit_without_closing], [stop_completely, stop_completely], [stop_completely, exit_without_closing]]
)
def test_a_value_that_may_have_ended_workers_is_not_tried_on_another(join, fleet, asked, monkeypatch, actions):
    workers = [join(name, ModelSettings) for name in ("attic", "hall", "shed")]
    wait_for(fleet, 3)
    lose_queries(monkeypatch, *map(partial(and_be_noticed, fleet), actions, workers, strict=False))
    with pytest.raises(PushError, match="went offline or restarted while validating"):
        fleet.push(SERVICE, {"model": "large"})
    assert (asked, fleet.history(SERVICE)) == ([], [])
