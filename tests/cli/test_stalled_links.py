"""A link that stalls is no evidence about the broker or the fleet."""

from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

import pytest

from tars_settings.cli.commands import doctor
from tars_settings.connection import retained
from tars_settings.connection.mqtt import Connection
from tars_settings.fleet.admin import create
from tars_settings.protocol.events import Event
from tests.support.brokers import Mosquitto
from tests.support.command_line import TOPICS, Person, SttSettings, Workers
from tests.support.fleets import BrokerFleet
from tests.support.runtimes import SkippingClock, change_runtime

Stall = Callable[[str, float], SkippingClock]


@pytest.fixture
def stall(monkeypatch: pytest.MonkeyPatch) -> Stall:
    """Makes `init` and `doctor` receive nothing for a time, from their first subscription that contains a text.

    That time passes only on the returned clock.
    """

    def stall(text: str, duration_s: float) -> SkippingClock:
        clock = SkippingClock()

        class Stalling(Connection):
            has_subscribed = False

            def subscribe(self, topics: Sequence[str], **options: Any) -> None:
                self.has_subscribed |= text in topics[0]
                super().subscribe(topics, **options)

            def poll(self, timeout_s: float) -> list[Event]:
                if self.has_subscribed and clock.skipped_s < duration_s:
                    clock.skipped_s += min(timeout_s, 0.25)
                    return []
                return super().poll(timeout_s)

        monkeypatch.setattr(retained, "time", clock)
        monkeypatch.setattr(create, "Connection", Stalling)
        monkeypatch.setattr(doctor, "Connection", Stalling)
        return clock

    return stall


@pytest.mark.parametrize(("duration_s", "error"), [(1, "another fleet uses"), (60, "is not responding. Try again")])
def test_init_does_not_replace_another_fleet(
    ann: Person, broker: Mosquitto, stall: Stall, tmp_path: Path, duration_s: float, error: str
) -> None:
    before = broker.retained(TOPICS.trust)
    stall(TOPICS.trust, duration_s)
    assert error in Person("bob", tmp_path).type("init", broker.url, exit_code=3)
    assert broker.retained(TOPICS.trust) == before


def test_init_creates_a_fleet_once_an_empty_broker_has_responded(
    broker: Mosquitto, stall: Stall, tmp_path: Path
) -> None:
    clock = stall(TOPICS.trust, 2)
    Person("ann", tmp_path).type("init", broker.url)
    assert clock.skipped_s >= 2
    assert broker.retained(TOPICS.trust)


@pytest.mark.parametrize("text", ["/doctor/", "/doctor/+/"], ids=["test message", "wildcard"])
def test_doctor_blames_neither_the_acl_nor_the_kind_of_broker(
    ann: Person, stall: Stall, monkeypatch: pytest.MonkeyPatch, text: str
) -> None:
    monkeypatch.setattr(retained, "RESPONSE_TIMEOUT_S", 60)  # On a busy machine, real seconds add to the stall.
    clock = stall(text, 7)
    ann.type("doctor")
    assert clock.skipped_s >= 7


def test_a_stall_during_a_query_does_not_cast_doubt_on_a_complete_read(fleet: BrokerFleet, tmp_path: Path) -> None:
    with Workers(fleet.environment(), fleet.broker, tmp_path) as workers:
        workers.join("kitchen", SttSettings)
        with fleet.operator() as operator:
            asked = operator.workers("stt-worker")
            assert operator.ask(asked)
            change_runtime(operator, query_timeout_s=0.05)
            fleet.broker.pause()
            try:
                assert not operator.ask(asked)
                assert not operator.problems
            finally:
                fleet.broker.resume()
