"""The guarantees under "Consistency" in the concepts, each against every state that a worker shows its application."""

import os
from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest
from pydantic import Field

from tars_settings import Fleet, Live, Settings, join
from tars_settings.protocol.events import Received, Subscribed
from tars_settings.protocol.problems import STALLED
from tests.support.brokers import Mosquitto
from tests.support.command_line import Person
from tests.support.fleets import BrokerFleet
from tests.support.stalling_link import StallingLink
from tests.support.waiting import wait_for_worker, wait_until
from tests.support.worker_internals import catch_up, reconnect, record_states

GUIDES_ACL = "topic readwrite system/config/#"


class AppSettings(Settings, service="app"):
    low: int = 0
    high: int = Field(default=0, le=1000)


class States:
    """Every state that a worker of this test has had, as `(low, high)` and without repetitions."""

    def __init__(self) -> None:
        self.seen: list[tuple[int, int]] = []

    def add(self, settings: AppSettings) -> None:
        if self.seen[-1:] != [(settings.low, settings.high)]:
            self.seen.append((settings.low, settings.high))

    def begin(self, live: Live[AppSettings]) -> None:
        """Forget the states before the present one."""
        self.seen.clear()
        self.add(live.current)


@pytest.fixture
def states(monkeypatch: pytest.MonkeyPatch) -> States:
    states = States()
    record_states(monkeypatch, states.add)
    return states


@pytest.fixture
def live(states: States, fleet: BrokerFleet) -> Iterator[Live[AppSettings]]:
    with join(AppSettings) as live:
        assert live.wait_until_ready(30)
        states.begin(live)
        yield live


def test_the_valid_values_of_a_push_arrive_together(operator: Fleet, live: Any, states: States) -> None:
    operator.push("app", {"low": 1, "high": 1}, force=True)
    wait_until(lambda: live.current.low == 1)  # Otherwise the worker may skip this state.
    operator.push("app", {"low": 2, "high": 2000}, force=True)
    wait_until(lambda: live.current.low == 2)
    assert states.seen == [(0, 0), (1, 1), (2, 1)]


def test_a_connected_worker_follows_pushes_in_order(fleet: BrokerFleet, live: Any, states: States) -> None:
    with fleet.operator() as operator:
        for number in range(1, 21):
            operator.push("app", {"low": number, "high": number}, force=True, timeout_s=0)
    wait_until(lambda: live.current.low == 20)
    assert states.seen == sorted(states.seen)
    assert all(low == high for low, high in states.seen)


def test_a_disconnected_worker_keeps_its_values_until_temporary_ones_expire(
    fleet: BrokerFleet, operator: Fleet, states: States
) -> None:
    operator.push("app", {"low": 1, "high": 1}, force=True)
    operator.push("app", {"high": 2}, for_s=100, force=True)
    operator.close()
    link = StallingLink()
    with link.installed(fleet.broker.url), join(AppSettings) as live:
        assert live.wait_until_ready(30)
        states.begin(live)
        link.stalls_at = lambda event: True
        reconnect(live)
        link.skip_until(lambda: live.current.high != 2)
    assert states.seen == [(1, 2), (1, 1)]


@pytest.mark.parametrize("has_service_key", [False, True], ids=["fleet key", "service key"])
def test_a_worker_catches_up_in_one_step_although_its_link_stalls(
    tmp_path: Path, states: States, has_service_key: bool
) -> None:
    link = StallingLink()
    with ExitStack() as stack:
        broker = stack.enter_context(Mosquitto(acl=GUIDES_ACL))
        fleet = BrokerFleet(broker, tmp_path)
        operator = stack.enter_context(fleet.operator())
        variables = fleet.environment() | (operator.worker_environment("app") if has_service_key else {})
        stack.enter_context(patch.dict(os.environ, variables))
        stack.enter_context(link.installed(broker.url))
        live = stack.enter_context(join(AppSettings))
        wait_for_worker(operator, "app")

        link.loses = lambda event: isinstance(event, Received) and not event.retained
        operator.push("app", {"low": 1}, force=True, timeout_s=0)
        operator.push("app@pi-3", {"high": 1}, force=True, timeout_s=0)
        link.stalls_at = lambda event: isinstance(event, Received) and "/app@pi-3/" in event.topic
        reconnect(live)
        wait_until(lambda: link.held)
        link.skip_until(lambda: link.probes >= 3)

        assert not live.wait_until_ready(0)
        wait_until(lambda: operator.workers()[0].status.state == "degraded")
        (worker,) = operator.workers()
        assert (STALLED in worker.status.problems, operator.is_up_to_date(worker)) == (True, False)
        link.resume()
        assert live.wait_until_ready(30)
        assert (states.seen, live.status.problems) == ([(0, 0), (1, 1)], ())


def test_a_worker_applies_its_read_once_the_broker_has_acknowledged_the_probe(
    fleet: BrokerFleet, operator: Fleet, states: States
) -> None:
    operator.push("app", {"low": 1}, force=True)
    operator.push("app@pi-3", {"high": 1}, force=True)
    operator.close()
    link = StallingLink()
    link.loses = lambda event: isinstance(event, Subscribed) and len(event.topics) > 1
    with link.installed(fleet.broker.url), join(AppSettings) as live:
        link.skip_until(lambda: live.current.low)
        assert link.probes
        assert not live.wait_until_ready(0)
    assert states.seen == [(0, 0), (1, 1)]


def test_key_changes_change_no_value(broker: Mosquitto, tmp_path: Path, states: States, short_waits: None) -> None:
    ann = Person("ann", tmp_path)
    ann.fleet = ann.read("init", broker.url)["environment"]
    ben = Person("ben", tmp_path, ann.fleet)
    ann.type("keys", "add", "ben", ben.read("keys", "new")["public_key"])
    ann.type("push", "app", "low=1", "--force")
    ben.type("push", "app", "high=1", "--force")
    ann.type("keys", "rotate", "read")
    variables = ann.read("keys", "worker", "app")["environment"] | {"TARS_SETTINGS_STATE_DIR": str(tmp_path / "pi")}
    with patch.dict(os.environ, variables):
        live = join(AppSettings).start()
    with closing(live):
        assert live.wait_until_ready(30)
        states.begin(live)
        ann.type("keys", "remove", "ben")
        ann.type("keys", "rotate", "root")
        ann.type("keys", "rotate", "read", "--finish")
        assert ann.read("push", "app", "low=2")["is_ok"]
        wait_until(lambda: live.current.low == 2)
    assert states.seen == [(1, 1), (2, 1)]


@pytest.mark.parametrize("is_empty", [True, False], ids=["empty", "old data"])
def test_a_loss_of_data_does_not_set_back_a_worker(
    fleet: BrokerFleet, live: Any, states: States, is_empty: bool
) -> None:
    with fleet.operator() as operator:
        operator.push("app", {"low": 1, "high": 1}, force=True)
        wait_until(lambda: live.current.low == 1)
        fleet.broker.save()
        operator.push("app", {"low": 2, "high": 2}, force=True)
    wait_until(lambda: live.current.low == 2)
    fleet.broker.kill()
    fleet.broker.restart(empty=is_empty)
    catch_up(live)
    with fleet.operator("new-laptop") as operator:
        wait_until(lambda: operator.values("app") == {"low": 2, "high": 2})
    assert states.seen == [(0, 0), (1, 1), (2, 2)]
