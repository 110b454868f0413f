"""What usual steps cost: the messages that a broker gets, and the timeouts that elapse.

Other tests wait for a result. They do not notice that a message is sent twice, or that a step has become slow.
"""

import re
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tars_settings import Fleet, Settings, join
from tars_settings.fleet.push import pending, publisher
from tars_settings.testing.clock import FakeClock
from tests.support.brokers import Mosquitto
from tests.support.command_line import Person, read_status
from tests.support.expired_waits import record_expired_waits
from tests.support.fleets import BrokerFleet
from tests.support.runtimes import SetRuntime
from tests.support.waiting import wait_for_worker, wait_until

FOREVER_S = 3600
TRIAL = ["ask", "answer"]
"""The messages of a worker that tries a push before it counts."""
PUSH = ["journal", "status"]
"""The messages of a push: the operator publishes it, and the worker answers."""
EXIT = ["status", "status"]
"""The messages of a clean exit: the final acknowledgement, and the retained offline status."""


class SttSettings(Settings, service="stt-worker"):
    volume: int = 5


@pytest.fixture
def _short_waits() -> None:
    """Here, all waits are as long as for users."""


@pytest.fixture
def broker() -> Iterator[Mosquitto]:
    """A broker that logs each message."""
    with Mosquitto(options=["log_type all"]) as broker:
        yield broker


def read_messages(broker: Mosquitto) -> list[str]:
    """Return the kinds of all messages that the broker got, except manifests, as soon as all clients have left."""
    wait_until(lambda: broker.log.count("New client ") == len(re.findall("Client .* (closed|disconn)", broker.log)))
    topics = re.findall("Received PUBLISH from .*'system/config/(.*)'", broker.log)
    # A manifest follows the first push to a scope, in a race with the worker's acknowledgement.
    manifests = [topic for topic in topics if "/_manifest/" in topic]
    assert len(manifests) == len({topic for topic in topics if "_" not in topic})
    topics = [topic for topic in topics if topic not in manifests]
    return [
        kind[1] if (kind := re.search("_(trust|schema|status|ask|answer)", topic)) else "journal" for topic in topics
    ]


@pytest.mark.parametrize(
    ("commands", "messages"),
    [
        (["list", "status", "get stt-worker volume"], []),
        (["push stt-worker volume=6", "push stt-worker volume=7", "push stt-worker volume=8"], 3 * (TRIAL + PUSH)),
        (["push stt-worker volume=6", "push stt-worker volume=6"], TRIAL + PUSH + TRIAL),
        (["push stt-worker volume=6", "push stt-worker@pi-3 volume=7"], 2 * (TRIAL + PUSH)),
        (["push stt-worker volume=6", "rollback stt-worker"], TRIAL + 2 * PUSH),
    ],
    ids=["reading", "three pushes", "a push without a change", "a push to a new scope", "a rollback"],
)
def test_a_worker_sends_its_schema_once_and_its_status_after_each_change(
    fleet: BrokerFleet, tmp_path: Path, commands: list[str], messages: list[str]
) -> None:
    variables = fleet.environment() | {"TARS_SETTINGS_WRITER_KEY": str(fleet.writers[0])}
    ann = Person("ann", tmp_path, variables)
    with join(SttSettings):
        wait_until(lambda: read_status(variables, fleet.broker, "stt-worker", "pi-3").schemas)
        for command in commands:
            ann.type(*command.split())
    assert read_messages(fleet.broker) == ["trust", "schema", "status", *messages, *EXIT]


def test_a_worker_with_stored_values_sends_the_same_messages_as_a_new_one(fleet: BrokerFleet) -> None:
    with fleet.operator() as operator:
        operator.push("stt-worker", {"volume": 6}, force=True)
    for _ in range(2):
        with join(SttSettings) as live:
            assert live.wait_until_ready(30)
    assert read_messages(fleet.broker) == ["trust", "journal", *2 * ["schema", "status", *EXIT]]


def stop_timers(set_runtime: SetRuntime, url: str) -> None:
    """Stop the clock of the workers and operators that connect from now on, so that none of their timers fires."""
    set_runtime(url, clock=FakeClock(stopped_at=int(time.time())))


def test_a_start_waits_for_no_timer(fleet: BrokerFleet, operator: Fleet, set_runtime: SetRuntime) -> None:
    operator.push("stt-worker", {"volume": 6}, force=True)
    stop_timers(set_runtime, fleet.broker.url)
    for _ in ("new host", "cached values"):
        with record_expired_waits() as expired_s, join(SttSettings) as live:
            assert live.wait_until_ready(30)
            assert live.current.volume == 6
        assert expired_s == []


@pytest.mark.parametrize("fail", [Mosquitto.pause, Mosquitto.stop], ids=["paused", "absent"])
def test_after_an_orderly_end_a_worker_starts_without_the_broker(fleet: BrokerFleet, fail: Callable[..., None]) -> None:
    """After a crash it waits for 5 s: a stored value can be the cause, and the broker can have the correction."""
    with fleet.operator() as operator:
        operator.push("stt-worker", {"volume": 6}, force=True)
    with join(SttSettings) as live:
        assert live.wait_until_ready()
    wait_until(lambda: live.status.state == "offline")  # It has saved the value.
    fail(fleet.broker)
    with record_expired_waits() as expired_s, join(SttSettings) as live:
        assert live.current.volume == 6
    assert expired_s == []


def test_a_push_and_a_rollback_wait_for_no_timer(
    fleet: BrokerFleet, set_runtime: SetRuntime, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(pending, "REPUBLISH_AFTER_S", FOREVER_S)
    monkeypatch.setattr(pending, "PAUSE_FACTOR", 0)
    set_runtime(fleet.broker.url, query_timeout_s=30, preflight_timeout_s=30)
    stop_timers(set_runtime, fleet.broker.url)
    with fleet.operator() as operator, join(SttSettings):
        wait_for_worker(operator, "stt-worker")
        operator.push("stt-worker", {"volume": 6}, timeout_s=30)
        with record_expired_waits() as expired_s:
            assert operator.push("stt-worker", {"volume": 7}, timeout_s=30).applied
            assert operator.roll_back("stt-worker", timeout_s=30).applied
    assert expired_s == []


def test_the_first_push_to_a_scope_waits_less_than_a_second_for_earlier_ones(
    operator: Fleet, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(publisher, "LATE_FACTOR", 10**6)  # As if the broker were very slow.
    monkeypatch.setattr(pending, "REPUBLISH_AFTER_S", FOREVER_S)
    monkeypatch.setattr(pending, "PAUSE_FACTOR", 0)
    with record_expired_waits() as expired_s:
        operator.push("stt-worker", {"volume": 6}, force=True, timeout_s=30)
    assert sum(expired_s) < 1


def test_a_problem_that_changes_all_the_time_does_not_flood_the_broker(fleet: BrokerFleet, broker: Mosquitto) -> None:
    with fleet.operator() as operator, join(SttSettings) as live:
        assert live.wait_until_ready(30)
        for number in range(500):
            live.set_problem("queue", f"{number} jobs wait")
        wait_until(lambda: any("499 jobs" in text for worker in operator.workers() for text in worker.status.problems))
    assert read_messages(broker).count("status") < 10
