"""The HTTP API does not present an old state as current, after an outage or a rotation of the fleet key."""

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import httpx
import pytest
from starlette.testclient import TestClient

from tars_settings import Fleet, FleetKey
from tars_settings.fleet.admin import disregarding
from tars_settings.testing import InMemoryFleet
from tars_settings.testing.clock import FakeClock
from tars_settings.ui import create_app
from tests.fleet.members import owned_fleet
from tests.support.brokers import Mosquitto
from tests.support.fleets import BrokerFleet, WorkerProcess
from tests.support.runtimes import change_runtime
from tests.support.waiting import wait_until
from tests.support.web import serve_app
from tests.ui.robot import TtsSettings

HEALTH = ["services", "workers"]
VALUES = ["settings?scope=tts-worker", "history?scope=tts-worker", "plan?scope=tts-worker&epoch=1"]


def statuses(client: TestClient, paths: list[str]) -> set[int]:
    return {client.get(f"/api/{path}").status_code for path in paths}


def finish_rotation(owner: InMemoryFleet, transitional: FleetKey) -> None:
    """Finish a rotation of the fleet key, and push with the new key."""
    workers = [worker.name for worker in owner.workers()]
    with Fleet(replace(owner.config, fleet_key=transitional)) as operator, disregarding(operator.keys, workers):
        final = operator.keys.finish_read_rotation()
    with Fleet(replace(owner.config, fleet_key=final)) as operator:
        operator.push("tts-worker", {"volume": 20}, force=True)


@pytest.fixture
def owner() -> Iterator[InMemoryFleet]:
    with owned_fleet() as fleet:
        yield fleet


@pytest.fixture
def rotated(owner: InMemoryFleet) -> Iterator[TestClient]:
    """The client of a server that has kept the old fleet key through a rotation."""
    owner.push("tts-worker", {"volume": 10}, force=True)
    with Fleet(owner.config) as forgotten:
        finish_rotation(owner, owner.keys.rotate_read())
        wait_until(lambda: "rotated" in " ".join(forgotten.problems))
        yield TestClient(create_app(forgotten, lambda _: "ann", reveal_secrets=True))


@pytest.mark.usefixtures("short_waits")
def test_health_is_unavailable_after_ten_seconds_without_a_broker(broker: Mosquitto, tmp_path: Path) -> None:
    fleet = BrokerFleet(broker, tmp_path)
    worker = WorkerProcess(fleet, TtsSettings, fleet.environment())
    with fleet.operator() as operator:
        wait_until(lambda: [it.status.state for it in operator.workers()] == ["ready"])
        operator.push("tts-worker", {"volume": 10}, force=True)
        client = TestClient(create_app(operator, lambda _: "ann"))
        broker.kill()
        worker.kill()
        wait_until(lambda: "cannot connect" in " ".join(operator.problems))
        clock = FakeClock(stopped_at=int(operator.disconnected_at))
        change_runtime(operator, clock=clock)

        clock.advance(9)
        assert statuses(client, HEALTH + VALUES) == {200}

        clock.advance(2)
        assert statuses(client, HEALTH) == {503}
        assert f"cannot connect to {broker.url}" in client.get("/api/workers").json()["error"]
        assert statuses(client, VALUES) == {200}
        assert client.head("/api/events").status_code == 200
        assert [it.status.state for it in operator.workers()] == ["ready"]

        broker.start()
        wait_until(lambda: statuses(client, HEALTH) == {200})


def test_reads_fail_after_a_missed_rotation(rotated: TestClient) -> None:
    assert statuses(rotated, [*HEALTH, *VALUES, "explain?scope=tts-worker@hall"]) == {400}
    assert rotated.head("/api/events").status_code == 400
    assert "TARS_SETTINGS_FLEET_KEY" in rotated.get("/api/services").json()["error"]


def test_no_replaced_value_is_revealed_after_a_missed_rotation(rotated: TestClient) -> None:
    response = rotated.post("/api/reveal", json={"scope": "tts-worker", "key": "volume"})
    assert response.status_code == 400
    assert "TARS_SETTINGS_FLEET_KEY" in response.json()["error"]


def test_the_page_still_gets_its_state_after_a_missed_rotation(rotated: TestClient) -> None:
    assert rotated.head("/api/state").status_code == 200


def test_a_push_after_a_missed_rotation_is_in_the_audit_log(
    rotated: TestClient, caplog: pytest.LogCaptureFixture
) -> None:
    push = {"scope": "tts-worker", "values": {"volume": 30}, "force": True}
    assert rotated.post("/api/push", json=push).status_code == 400
    (record,) = (record for record in caplog.records if record.name == "tars_settings.audit")
    assert (record.event, record.user, record.route, record.keys) == ("refused", "ann", "/api/push", "volume")
    assert "rotated" in record.reason


def test_a_server_with_the_transitional_key_follows_a_rotation(owner: InMemoryFleet) -> None:
    owner.push("tts-worker", {"volume": 10}, force=True)
    transitional = owner.keys.rotate_read()
    with (
        Fleet(replace(owner.config, fleet_key=transitional)) as fleet,
        serve_app(create_app(fleet, lambda _: "ann")) as address,
        httpx.Client(base_url=address, timeout=60) as client,
        client.stream("GET", "/api/events?scope=tts-worker") as events,
    ):
        finish_rotation(owner, transitional)
        assert "event: push" in events.iter_lines()
        assert len(client.get("/api/history?scope=tts-worker").json()) == 2
        assert client.get("/api/services").status_code == 200
