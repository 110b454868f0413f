"""Every warning of `status`: how to provoke it, and what an operator does who takes its advice literally."""

import json
import os
import sys
import threading
import time
from collections.abc import Iterator
from types import SimpleNamespace
from typing import Any
from unittest.mock import patch

from pydantic import field_validator, model_validator
from pydantic_settings import BaseSettings

from tars_settings import Settings
from tars_settings.connection import client
from tars_settings.fleet import observer
from tars_settings.protocol import repair
from tars_settings.protocol.journal import Delta
from tars_settings.protocol.lines import join_lines, sign_line
from tars_settings.protocol.status import Status
from tars_settings.testing.clock import FakeClock
from tests.cli.advice.scene import OPEN_ACL, SERVICE, AppSettings, Scene, row
from tests.support.command_line import TOPICS, Person, invent_worker
from tests.support.operators import publish_deltas
from tests.support.runtimes import SkewedClock, change_runtime
from tests.support.waiting import wait_until

Steps = Iterator[None]
YEAR_S = 365 * 86400
FORGET = "If it will not come back, run `tars-settings status --forget`"
SEE_LOG = "see the worker's log, fix the cause and restart the worker"
PUSH_AGAIN = "push volume again to choose its value"


# Rejected and unused values


@row("refused", "rejects volume", "run `tars-settings rollback stt-worker ")
def rejected_value_rolled_back(scene: Scene) -> Steps:
    live = scene.join()
    scene.push("volume=2")
    scene.push("volume=11", exit_code=1)
    scene.push("port=80")
    yield
    scene.run_suggested_command()
    assert live.current.volume == 2


@row("refused", "rejects volume", "Push a valid value")
def rejected_value_replaced(scene: Scene) -> Steps:
    live = scene.join()
    scene.push("volume=11", exit_code=1)
    yield
    scene.push("volume=3")
    assert live.current.volume == 3


@row("refused", "rejects volume", "run `tars-settings rollback stt-worker ")
def rejected_temporary_value(scene: Scene) -> Steps:
    scene.join()
    scene.push("volume=11", "--for", "1h", exit_code=1)
    yield
    scene.run_suggested_command()


@row("refused", "too loud", "run `tars-settings rollback stt-worker ")
def rejected_combination(scene: Scene) -> Steps:
    class Checked(AppSettings, service=SERVICE):
        @model_validator(mode="after")
        def _check(self) -> "Checked":
            if self.volume > 5:
                raise ValueError("too loud")
            return self

    scene.join(Checked)
    scene.push("volume=6", "port=80", exit_code=1)
    yield
    scene.run_suggested_command()


@row("hidden", "overrides volume", "remove the local one and restart the worker", exit_code=0)
def overridden_value(scene: Scene) -> Steps:
    live = scene.join(APP_VOLUME="7")
    scene.ann.run("push", SERVICE, "volume=2")
    yield
    assert scene.restart(live).current.volume == 2


@row("restart", "needs a restart to apply port", "restart", exit_code=0)
def restart_only_value(scene: Scene) -> Steps:
    live = scene.join()
    scene.push("port=81")
    yield
    assert scene.restart(live).current.port == 81


# Workers that are offline or behind


def _lose_connection(scene: Scene) -> None:
    live = scene.join()
    assert live._worker
    will = live._worker.last_will()
    scene.stop(live)
    scene.broker.publish(will.topic, will.payload)


@row("reported", "the connection was lost", FORGET)
def lost_worker_forgotten(scene: Scene) -> Steps:
    _lose_connection(scene)
    yield
    scene.run_suggested_command()


@row("reported", "the connection was lost", FORGET)
def lost_worker_back(scene: Scene) -> Steps:
    _lose_connection(scene)
    yield
    scene.join()


@row("silent", "has not reported for more than 25 minutes", "check for a power loss or clock skew")
def silent_worker_with_a_slow_clock(scene: Scene) -> Steps:
    scene.monkeypatch.setattr(client, "MAX_WAIT_S", 0.05)
    scene.set_clock(clock := SkewedClock(-3600))
    scene.join()
    scene.set_clock(time)
    yield
    clock.skew_s = 0


@row("silent", "has not reported for more than 25 minutes", FORGET)
def silent_worker_without_power(scene: Scene) -> Steps:
    invent_worker(scene.ann.fleet, scene.broker, "attic", Status("ready", at=int(time.time()) - 3600))
    yield
    scene.run_suggested_command()


@row("frozen", "is frozen by TARS_SETTINGS_FOLLOW", "remove TARS_SETTINGS_FOLLOW from its environment and restart it")
def frozen_worker(scene: Scene) -> Steps:
    live = scene.workers.start("kitchen", AppSettings, TARS_SETTINGS_FOLLOW="no")
    yield
    scene.restart(live)


@row("catching up", "is still syncing with the broker", "check its connection to the broker, and restart it")
def syncing_worker(scene: Scene) -> Steps:
    """Only clients in other languages publish this state."""
    invent_worker(scene.ann.fleet, scene.broker, "kitchen", Status("catching up"))
    yield
    scene.join()


@row("late", "has not received the latest revision yet", "check its log for a blocked validator")
def blocked_worker(scene: Scene) -> Steps:
    released = threading.Event()

    class Blocking(AppSettings, service=SERVICE):
        @field_validator("volume")
        @classmethod
        def _block(cls, volume: int) -> int:
            assert volume == 1 or released.wait(60)
            return volume

    live = scene.join(Blocking)
    try:
        scene.push("volume=2", "--timeout", "1s", exit_code=1)
        scene.set_clock(SkewedClock(30))
        yield
    finally:
        released.set()
    assert scene.restart(live).current.volume == 2


# Problems that a worker reports


@row("reported", "microphone: plug it in", "plug it in")
def failed_health_check(scene: Scene) -> Steps:
    live = scene.join()
    live.set_problem("microphone", "plug it in")
    yield
    live.set_problem("microphone", None)


@row("reported", "so new settings may have no effect", SEE_LOG)
def failed_callback(scene: Scene) -> Steps:
    live = scene.join()
    live.on_change(lambda _: 1 / 0)
    scene.ann.run("push", SERVICE, "volume=2")
    yield
    scene.restart(live)


@row("reported", "so operators cannot see the settings", SEE_LOG)
def failed_schema(scene: Scene) -> Steps:
    with patch("tars_settings.live.binding.encode_schema", side_effect=TypeError):
        live = scene.join()
    yield
    scene.restart(live)


@row("reported", "keeps old settings after an unexpected", SEE_LOG)
def failed_update(scene: Scene) -> Steps:
    live = scene.join()
    with patch("tars_settings.live.binding.build_snapshot", side_effect=MemoryError):
        scene.push("volume=2", exit_code=1)
    yield
    assert scene.restart(live).current.volume == 2


@row("reported", "because the new ones are invalid", "Correct them, and reload or restart the worker")
def invalid_local_value(scene: Scene) -> Steps:
    live = scene.join()
    with patch.dict(os.environ, APP_VOLUME="loud"):
        live.reload()
    yield
    live.reload()


@row("reported", "pushes are validated without them", "Correct the application's assignments, and restart it")
def invalid_assignment(scene: Scene) -> Steps:
    with patch.dict(os.environ, scene.workers.environment("kitchen")):
        settings = AppSettings()
    live = scene.join(settings)
    settings.volume = 11
    scene.ann.run("push", SERVICE, "port=81", "--force")
    yield
    scene.restart(live)


@row("reported", "needs arguments, so pushes do not run it", "pass an instance to join()")
def constructor_with_arguments(scene: Scene) -> Steps:
    class Custom(AppSettings, service=SERVICE):
        def __init__(self, site: str, **values: Any) -> None:
            super().__init__(**values)

    live = scene.join(Custom)
    yield
    with patch.dict(os.environ, scene.workers.environment("kitchen")):
        settings = Custom("berlin")
    scene.restart(live, settings)


@row("reported", "pushes do not run Base.__init__", "before Settings among the base classes")
def constructor_of_a_later_base(scene: Scene) -> Steps:
    class Base(BaseSettings):
        def __init__(self, **values: Any) -> None:
            super().__init__(**values)

    class Before(Settings, Base, service=SERVICE):
        volume: int = 1

    class After(Base, Settings, service=SERVICE):
        volume: int = 1

    live = scene.join(Before)
    yield
    scene.restart(live, After)


@row("reported", "uWSGI processes do not receive live updates", "add `lazy-apps = true`")
def uwsgi_without_lazy_apps(scene: Scene) -> Steps:
    uwsgi = SimpleNamespace(worker_id=lambda: 0, masterpid=lambda: 1, opt={})
    scene.monkeypatch.setitem(sys.modules, "uwsgi", uwsgi)
    live = scene.join()
    yield
    uwsgi.worker_id = lambda: 1  # With lazy-apps, the application is loaded after the fork.
    scene.restart(live)


@row("reported", "expired temporary overrides early because of clock skew", "push volume to stt-worker again")
def early_expiry(scene: Scene) -> Steps:
    scene.monkeypatch.setattr(client, "MAX_WAIT_S", 0.05)
    live = scene.join()
    scene.push("volume=2", "--for", "10m")
    change_runtime(live, clock=SkewedClock(900))
    wait_until(lambda: live.current.volume == 1)
    change_runtime(live, clock=time)
    yield
    scene.set_clock(SkewedClock(2))  # No operator reacts within the second of the first push.
    scene.push("volume=2", "--for", "10m")
    assert live.current.volume == 2


@row("reported", "another host is also named", "give each a unique name with TARS_SETTINGS_INSTANCE")
def duplicate_name(scene: Scene) -> Steps:
    first = scene.join()
    assert first._worker
    wait_until(lambda: first.status.answers)
    first._worker.client.catch_up(30)  # It now watches its status topic.
    directory = {"TARS_SETTINGS_STATE_DIR": str(scene.directory / "clone")}
    clone = scene.join(**directory)
    yield
    scene.stop(clone)
    scene.join(name="hall", **directory)


@row("reported", "starting without the broker uses stale settings", "Until this is fixed")
def failed_save(scene: Scene) -> Steps:
    scene.monkeypatch.setattr(client, "SAVE_RETRY_S", 0.05)
    live = scene.join()
    with patch.object(live._worker, "save", side_effect=OSError(28, "No space left on device")):
        scene.ann.run("push", SERVICE, "volume=2")
        yield


@row("reported", "skips revision", "Upgrade the worker. If that does not help, replace ben's writer key")
def invalid_push(scene: Scene) -> Steps:
    live, ben = scene.join(), scene.add_operator("ben")
    with scene.fleet(ben) as fleet:
        store, key = fleet.snapshot(SERVICE).pushes.store, fleet.config.writer_key
    assert key
    deltas = [{"epoch": 1, "at": 1, "set": {"volume": 2}}, {"epoch": 2, "at": "yesterday"}]
    body = json.dumps({"scope": SERVICE, "trust": 1, "complete_since": 0, "deltas": deltas}).encode()
    topic, line = TOPICS.journal(SERVICE, key.key_id), sign_line("journal", store.trust.fleet_id, body, [key])
    scene.broker.publish(topic, store.cipher.encrypt(topic, join_lines([line])))
    yield
    scene.add_operator("ben2")
    scene.ann.type("keys", "remove", "ben")
    assert live.current.volume == 2


# Keys and the broker


def _rotate_fleet_key(scene: Scene) -> dict[str, str]:
    scene.ann.type("keys", "rotate", "read")
    return dict(scene.ann.read("keys", "rotate", "read", "--finish")["environment"])


@row("reported", "fleet key", "set TARS_SETTINGS_FLEET_KEY to the new one")
def worker_with_a_rotated_key(scene: Scene) -> Steps:
    live = scene.join()
    new_key = _rotate_fleet_key(scene)
    yield
    scene.restart(live, **new_key)


@row("old key", "has an old fleet key", "set TARS_SETTINGS_FLEET_KEY to the new one, and restart it")
def old_version_with_a_rotated_key(scene: Scene) -> Steps:
    """Version 0.1.0 does not notice the rotation."""
    invent_worker(scene.ann.fleet, scene.broker, "kitchen", Status("ready"))
    new_key = _rotate_fleet_key(scene)
    yield
    scene.join(**new_key)


@row("fleet", "your fleet key was rotated", "set TARS_SETTINGS_FLEET_KEY to the new one", exit_code=3)
def operator_with_a_rotated_key(scene: Scene) -> Steps:
    ben = scene.add_operator("ben")
    new_key = _rotate_fleet_key(scene)
    scene.ann = ben
    yield
    ben.environment |= new_key


@row("forged", "or more forged or corrupt messages", "restart the worker to reset the count", exit_code=0)
def forged_message(scene: Scene) -> Steps:
    live = scene.join()
    scene.push("volume=2")
    (topic,) = filter(TOPICS.parse_journal, scene.broker.retained())
    scene.broker.publish(topic, b"volume=9", retain=False)
    yield
    scene.restart(live)


@row("reported", "is repeatedly corrupted", "find out who writes to it, stop them and wait 10 minutes")
def repeatedly_corrupted_topic(scene: Scene) -> Steps:
    scene.monkeypatch.setattr(repair, "REPAIRS_BEFORE_BACKOFF", 0)
    scene.monkeypatch.setattr(repair.Schedule, "plan", _plan_immediately)
    scene.monkeypatch.setattr(client, "MAX_WAIT_S", 0.05)
    scene.set_clock(clock := FakeClock())
    live = scene.join()
    scene.push("volume=2")
    (topic,) = filter(TOPICS.parse_journal, scene.broker.retained())
    scene.broker.forget(topic)
    wait_until(lambda: live.status.problems and scene.broker.retained(topic))
    yield
    clock.advance(601)
    scene.monkeypatch.setattr(time, "time", lambda real=time.time: real() + 601)  # for `doctor`


def _plan_immediately(schedule: repair.Schedule, topic: str, now_s: float, delay_s: float = 0.0) -> None:
    schedule._planned.setdefault(topic, (now_s, now_s + delay_s))


@row("fleet", "no fleet on this broker matches your fleet key", "worker", exit_code=3)
def broker_without_data(scene: Scene) -> Steps:
    scene.stop(scene.join())
    ben = scene.add_operator("ben")
    scene.stop(scene.join())
    scene.broker.restart(empty=True)
    scene.ann = Person("carl", scene.directory, ben.fleet)
    yield
    scene.join()


@row("fleet", "of the trust document is missing, which", "start a worker or an operator's command that has it")
def outdated_trust_document(scene: Scene) -> Steps:
    old, owner = scene.broker.retained(TOPICS.trust)[TOPICS.trust], scene.ann
    scene.add_operator("ben")
    scene.push("volume=2")
    scene.broker.publish(TOPICS.trust, old)
    scene.ann = Person("carl", scene.directory, owner.fleet)
    yield
    owner.type("status")


@row("reported", "the broker does not accept messages on", "ACL")
def denied_schema_topic(scene: Scene) -> Steps:
    scene.broker.change_acl(f"{OPEN_ACL}\ntopic deny {TOPICS.schema('+', '+')}")
    wait_until(lambda: "Reloading config" in scene.broker.log)
    scene.set_clock(clock := FakeClock())
    scene.monkeypatch.setattr(client, "MAX_WAIT_S", 0.05)
    scene.join()
    yield
    scene.broker.change_acl(OPEN_ACL)
    wait_until(lambda: scene.broker.log.count("Reloading config") == 2)
    clock.advance(70)  # The worker retries once a minute.
    scene.monkeypatch.setattr(time, "time", lambda real=time.time: real() + 70)  # for `doctor`


@row("fleet", "the rest are omitted here and from push results", "run `tars-settings status --forget`")
def too_many_workers(scene: Scene) -> Steps:
    scene.monkeypatch.setattr(observer, "MAX_MESSAGES", 3)
    for number in range(5):
        invent_worker(scene.ann.fleet, scene.broker, f"pod-{number}", Status("offline"))
    yield
    scene.run_suggested_command()


# Clocks


def _invert(scene: Scene, winner_skew_s: int, loser_skew_s: int) -> None:
    """Publish two pushes that did not see each other. Ann's is the last one, and identical to a new `volume=2`."""
    now = int(time.time())
    with scene.fleet(scene.add_operator("ben")) as fleet:
        publish_deltas(fleet, SERVICE, Delta(5, now + loser_skew_s, "ben", values={"volume": 3}, after=1))
    with scene.fleet() as fleet:
        publish_deltas(fleet, SERVICE, Delta(9, max(1, now + winner_skew_s), "ann", values={"volume": 2}, after=1))


def _add_inversion(name: str, winner_skew_s: int, loser_skew_s: int, *, is_same_writer: bool) -> None:
    def steps(scene: Scene) -> Steps:
        live = scene.join()
        _invert(scene, winner_skew_s, loser_skew_s)
        yield
        scene.ann = scene.ann if is_same_writer else scene.add_operator("carl")
        scene.push("volume=2")
        assert live.current.volume == 2

    steps.__name__ = f"inversion_{name}_{'same' if is_same_writer else 'other'}_writer"
    row("fleet", "has replaced the later revision", PUSH_AGAIN)(steps)


for _is_same in (True, False):
    _add_inversion("a_year_ahead", 0, YEAR_S, is_same_writer=_is_same)
    _add_inversion("at_1970", -100 * YEAR_S, 0, is_same_writer=_is_same)


@row("fleet", "s in the future", "Then push to stt-worker again", command="doctor", exit_code=3)
def push_from_a_fast_clock(scene: Scene) -> Steps:
    scene.set_clock(SkewedClock(YEAR_S))
    scene.push("volume=2")
    scene.set_clock(time)
    yield
    scene.push("volume=2")


@row("fleet", "s in the future", "run `tars-settings status --forget`", command="doctor", exit_code=3)
def stopped_worker_with_a_fast_clock(scene: Scene) -> Steps:
    scene.set_clock(SkewedClock(YEAR_S))
    scene.stop(scene.join())
    scene.set_clock(time)
    yield
    scene.run_suggested_command()
