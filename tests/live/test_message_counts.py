"""What usual steps cost: the messages that a broker gets, and time.

Other tests wait for a result. They do not notice that a message is sent twice, or that a step has become slow.
"""

import re
from collections.abc import Callable, Iterator
from itertools import count
from pathlib import Path

import pytest

from tars_settings import Fleet, Settings, join
from tests.support.brokers import Mosquitto
from tests.support.command_line import Person, read_status
from tests.support.fleets import BrokerFleet
from tests.support.waiting import assert_fast, wait_until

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


@pytest.fixture
def forget_all(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Callable[[], None]:
    """After a call, this host has no stored values."""
    numbers = count()
    return lambda: monkeypatch.setenv("TARS_SETTINGS_STATE_DIR", str(tmp_path / f"state-{next(numbers)}"))


def read_messages(broker: Mosquitto) -> list[str]:
    """Return the kinds of all messages that the broker got, as soon as all clients have left."""
    wait_until(lambda: broker.log.count("New client ") == len(re.findall("Client .* (closed|disconn)", broker.log)))
    topics = re.findall("Received PUBLISH from .*'system/config/(.*)'", broker.log)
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
            assert live.wait_until_ready(5)
    assert read_messages(fleet.broker) == ["trust", "journal", *2 * ["schema", "status", *EXIT]]


def test_a_start_takes_little_time(operator: Fleet, forget_all: Callable[[], None]) -> None:
    def start() -> None:
        with join(SttSettings) as live:
            assert live.wait_until_ready()
            assert live.current.volume == 6

    operator.push("stt-worker", {"volume": 6}, force=True)
    assert_fast(lambda: (forget_all(), start()), 0.5)
    assert_fast(start, 0.5)


@pytest.mark.parametrize(
    ("fail", "recover"),
    [(Mosquitto.pause, Mosquitto.resume), (Mosquitto.stop, Mosquitto.start)],
    ids=["paused", "absent"],
)
def test_after_an_orderly_end_a_worker_starts_without_the_broker(
    fleet: BrokerFleet, forget_all: Callable[[], None], fail: Callable[..., None], recover: Callable[..., None]
) -> None:
    """After a crash it waits for 5 s: a stored value can be the cause, and the broker can have the correction."""

    def start_twice() -> None:
        forget_all()
        with join(SttSettings) as live:
            assert live.wait_until_ready()
        fail(fleet.broker)
        with join(SttSettings) as live:
            assert live.current.volume == 6
        recover(fleet.broker)

    with fleet.operator() as operator:
        operator.push("stt-worker", {"volume": 6}, force=True)
    assert_fast(start_twice, 3)


def test_a_push_and_a_rollback_take_little_time(operator: Fleet) -> None:
    volumes = count()
    with join(SttSettings):
        wait_until(operator.workers)
        assert_fast(lambda: operator.push("stt-worker", {"volume": next(volumes)}), 0.5)
        assert_fast(lambda: operator.roll_back("stt-worker"), 0.5)


def test_the_first_push_to_a_scope_does_not_wait_for_earlier_ones(operator: Fleet) -> None:
    """It waits ten times as long as the broker needs for an answer, and 2 s at most."""
    numbers = count()
    assert_fast(lambda: operator.push(f"service-{next(numbers)}", {"volume": 6}, force=True), 1.8)


def test_a_problem_that_changes_all_the_time_does_not_flood_the_broker(fleet: BrokerFleet, broker: Mosquitto) -> None:
    with fleet.operator() as operator, join(SttSettings) as live:
        assert live.wait_until_ready(5)
        for number in range(500):
            live.set_problem("queue", f"{number} jobs wait")
        wait_until(lambda: any("499 jobs" in text for worker in operator.workers() for text in worker.status.problems))
    assert read_messages(broker).count("status") < 10
