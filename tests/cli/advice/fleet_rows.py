"""Warnings about keys, the broker and clocks: how to provoke each, and how to follow its advice."""

import time
from collections.abc import Iterator

from tars_settings.connection import client
from tars_settings.fleet.observer import observer
from tars_settings.protocol.gossip import repair
from tars_settings.protocol.journal import Delta
from tars_settings.protocol.status import Status
from tests.cli.advice.scene import OPEN_ACL, SERVICE, Scene, row
from tests.support.command_line import TOPICS, Person, finish_rotation_anyway, invent_worker
from tests.support.operators import publish_deltas
from tests.support.runtimes import SkewedClock
from tests.support.short_silence import short_silence
from tests.support.waiting import wait_until
from tests.support.worker_mishaps import plan_without_backoff

Steps = Iterator[None]
YEAR_S = 365 * 86400
PUSH_AGAIN = "push volume again to choose its value"
"""Without the current trust document, each command waits for this timeout."""


class TimerClock:
    """A clock whose timers can be moved forward while its wall time stays correct."""

    elapsed_s = 0.0

    def time(self) -> float:
        return time.time()

    def monotonic(self) -> float:
        return time.monotonic() + self.elapsed_s


# Keys and the broker


def _rotate_fleet_key(scene: Scene) -> dict[str, str]:
    scene.ann.type("keys", "rotate", "read")
    return finish_rotation_anyway(scene.ann)


@row("reported", "your fleet key was rotated", "set TARS_SETTINGS_FLEET_KEY to the new one")
def worker_with_a_rotated_key(scene: Scene) -> Steps:
    live = scene.join()
    new_key = _rotate_fleet_key(scene)
    yield
    scene.restart(live, **new_key)


@row("old version", "runs tars-settings 0.20.0, which is too old", "upgrade it")
def old_release(scene: Scene) -> Steps:
    invent_worker(scene.ann.fleet, scene.broker, "kitchen", Status("ready", release="0.20.0"))
    yield
    scene.join()


@row("old key", "has an old fleet key", "set TARS_SETTINGS_FLEET_KEY to the new one, and restart it")
def another_client_with_a_rotated_key(scene: Scene) -> Steps:
    """The protocol does not require a worker to notice the rotation."""
    invent_worker(scene.ann.fleet, scene.broker, "kitchen", Status("ready"))
    new_key = _rotate_fleet_key(scene)
    yield
    scene.join(**new_key)


@row("fleet", "is encrypted with another fleet key", "set TARS_SETTINGS_FLEET_KEY to the new one", exit_code=3)
def operator_with_a_rotated_key(scene: Scene) -> Steps:
    ben = scene.add_operator("ben")
    new_key = _rotate_fleet_key(scene)
    scene.ann = ben
    with short_silence():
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
    scene.monkeypatch.setattr(repair.Schedule, "plan", plan_without_backoff)
    scene.monkeypatch.setattr(client, "MAX_WAIT_S", 0.05)
    scene.set_clock(clock := TimerClock())
    live = scene.join()
    scene.push("volume=2")
    (topic,) = filter(TOPICS.parse_journal, scene.broker.retained())
    scene.broker.forget(topic)
    wait_until(lambda: live.status.problems and scene.broker.retained(topic))
    yield
    clock.elapsed_s = 601


@row("fleet", "no fleet on this broker matches your fleet key", "worker", exit_code=3)
def broker_without_data(scene: Scene) -> Steps:
    scene.stop(scene.join())
    ben = scene.add_operator("ben")
    scene.stop(scene.join())
    scene.broker.restart(empty=True)
    scene.ann = Person("carl", scene.directory, ben.fleet)
    with short_silence():
        yield
    scene.join()


@row("fleet", "of the trust document is missing, which", "start a worker or an operator's command that has it")
def outdated_trust_document(scene: Scene) -> Steps:
    old, owner = scene.broker.retained(TOPICS.trust)[TOPICS.trust], scene.ann
    scene.add_operator("ben")
    scene.push("volume=2")
    scene.broker.publish(TOPICS.trust, old)
    scene.ann = Person("carl", scene.directory, owner.fleet)
    with short_silence():
        yield
    owner.type("status")


@row("reported", "the broker does not accept messages on", "Let this user write to it")
def denied_schema_topic(scene: Scene) -> Steps:
    scene.broker.change_acl(f"{OPEN_ACL}\ntopic deny {TOPICS.schema('+', '+')}")
    wait_until(lambda: "Reloading config" in scene.broker.log)
    scene.set_clock(clock := TimerClock())
    scene.monkeypatch.setattr(client, "MAX_WAIT_S", 0.05)
    scene.join()
    yield
    scene.broker.change_acl(OPEN_ACL)
    wait_until(lambda: scene.broker.log.count("Reloading config") == 2)
    clock.elapsed_s = 70  # The worker retries once a minute.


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


@row("fleet", "s in the future", "run `tars-settings status stt-worker --forget`", command="doctor", exit_code=3)
def stopped_worker_with_a_fast_clock(scene: Scene) -> Steps:
    scene.set_clock(SkewedClock(YEAR_S))
    scene.stop(scene.join())
    scene.set_clock(time)
    yield
    scene.run_suggested_command()
