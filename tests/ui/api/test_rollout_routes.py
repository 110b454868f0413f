"""Starting and stopping rollouts over HTTP, and what happens to them when the server stops."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
from pydantic import SecretStr
from starlette.testclient import TestClient

from tars_settings import Live, Settings
from tars_settings.testing import InMemoryFleet
from tars_settings.ui import create_app
from tars_settings.ui.api import rollouts
from tests.support.waiting import wait_until
from tests.ui.logins import get_user

REQUEST = {"scope": "app", "texts": {"limit": "9"}, "canary": ["canary"], "reason": "more traffic"}


class App(Settings, service="app"):
    limit: int = 1
    token: SecretStr = SecretStr("")
    weights: dict[str, int] = {"a": 1, "b": 2}


@pytest.fixture
def apps(tars_fleet: InMemoryFleet) -> list[Live[App]]:
    return [tars_fleet.join(App, instance="kitchen", groups=["canary"]), tars_fleet.join(App, instance="hall")]


@pytest.fixture
def client(tars_fleet: InMemoryFleet, apps: object) -> Iterator[TestClient]:
    app = create_app(tars_fleet, get_user)
    yield TestClient(app, headers={"user": "ann"})
    app.state.rollouts.close()


def wait_for_limits(apps: list[Live[App]], *limits: int) -> None:
    wait_until(lambda: tuple(app.current.limit for app in apps) == limits)


def test_a_rollout_completes_after_the_response(
    client: TestClient, apps: list[Live[App]], tars_fleet: InMemoryFleet
) -> None:
    rollout = client.post("/api/rollout", json=REQUEST | {"bake_s": 1}).json()
    assert (rollout["state"], rollout["by"], rollout["reason"]) == ("running", "ann", "more traffic")
    wait_for_limits(apps, 9, 9)
    wait_until(lambda: tars_fleet.snapshot().rollouts("app")[0].state == "completed")


def test_repeated_requests_start_one_rollout_which_another_server_can_stop(
    client: TestClient, apps: list[Live[App]], tars_fleet: InMemoryFleet
) -> None:
    request = REQUEST | {"values": {"token": "sesame"}, "seen_epoch": 0}
    other = TestClient(create_app(tars_fleet, get_user), headers={"user": "ann"})
    with ThreadPoolExecutor() as pool:
        responses = list(pool.map(lambda _: client.post("/api/rollout", json=request), range(3)))
    responses.append(other.post("/api/rollout", json=request))
    (rollout,) = tars_fleet.snapshot().rollouts("app")
    assert [response.json()["id"] for response in responses] == 4 * [rollout.id]
    wait_for_limits(apps, 9, 1)
    stop = {"scope": "app", "rollout_id": rollout.id}
    assert other.post("/api/abort", json=stop, headers={"user": "eva"}).status_code == 403
    for _ in range(2):
        responses.append(other.post("/api/abort", json=stop, headers={"user": "ben"}))
        assert (responses[-1].json()["state"], responses[-1].json()["outcome"]) == ("aborted", "stopped by ben (test)")
    wait_for_limits(apps, 1, 1)
    assert not any("sesame" in response.text for response in responses)


@pytest.mark.parametrize(
    ("change", "user", "status", "error"),
    [
        ({}, "eva", 403, "eva may only read"),
        ({"texts": {"limit": "many"}}, "ann", 400, "limit"),
        ({"texts": {"weights": '{"a": 1, "b": 2}'}}, "ann", 400, "a rollout cannot remove weights.c"),
        ({"canary": []}, "ann", 400, "one or more canary groups"),
        ({"canary": ["nowhere"]}, "ann", 400, "nowhere"),
        ({"scope": "app@canary"}, "ann", 400, "one whole service"),
        ({"seen_epoch": 0}, "ann", 409, "limit"),
        ({"bake_s": 2**53 - 1}, "ann", 400, ""),
    ],
)
def test_a_rejected_rollout_is_audited_and_pushes_nothing(
    change: dict[str, Any],
    user: str,
    status: int,
    error: str,
    client: TestClient,
    tars_fleet: InMemoryFleet,
    caplog: pytest.LogCaptureFixture,
) -> None:
    tars_fleet.push("app", {"limit": 2, "weights.c": 3})
    response = client.post("/api/rollout", json=REQUEST | change, headers={"user": user})
    assert (response.status_code, error in response.json()["error"]) == (status, True), response.text
    assert [(it.event, it.user) for it in caplog.records if it.name == "tars_settings.audit"] == [("refused", user)]
    assert not tars_fleet.snapshot().rollouts("app")


def test_the_number_of_rollouts_is_limited(client: TestClient, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(rollouts, "MAX_ROLLOUTS", 1)
    second = REQUEST | {"texts": {"token": "x"}}
    assert client.post("/api/rollout", json=REQUEST).status_code == 200
    assert client.post("/api/rollout", json=second).status_code == 429
    assert client.post("/api/abort", json={"scope": "app"}).status_code == 200
    wait_until(lambda: client.post("/api/rollout", json=second).status_code == 200)


def test_required_work_aborts_an_idle_stage(
    client: TestClient, apps: list[Live[App]], tars_fleet: InMemoryFleet
) -> None:
    client.post("/api/rollout", json=REQUEST | {"bake_s": 0, "require_work": True}).raise_for_status()
    wait_until(lambda: not tars_fleet.snapshot().rollouts("app")[0].is_active)
    assert "has counted no work" in tars_fleet.snapshot().rollouts("app")[0].outcome
    wait_for_limits(apps, 1, 1)


@pytest.mark.parametrize(("first", "second"), [(None, True), (False, True), (False, None)])
def test_a_request_that_requires_work_gets_no_rollout_that_does_not(
    client: TestClient, first: bool | None, second: bool | None
) -> None:
    running = client.post("/api/rollout", json=REQUEST | {"require_work": first}).json()
    response = client.post("/api/rollout", json=REQUEST | {"require_work": second})
    assert response.status_code == 400
    assert f"rollout {running['id']} is already running" in response.json()["error"]


def test_only_its_own_server_confirms_that_a_rollout_requires_work(
    client: TestClient, tars_fleet: InMemoryFleet
) -> None:
    request = REQUEST | {"require_work": True}
    running = client.post("/api/rollout", json=request).json()
    assert client.post("/api/rollout", json=request).json()["id"] == running["id"]
    other = TestClient(create_app(tars_fleet, get_user), headers={"user": "ann"})
    assert "may not require work" in other.post("/api/rollout", json=request).json()["error"]


def test_work_cannot_be_required_without_a_canary(client: TestClient, tars_fleet: InMemoryFleet) -> None:
    request = {"scope": "app", "values": {"limit": 9}, "require_work": True}
    assert client.post("/api/preview", json=request).json()["error"] == "require_work needs one or more canary groups"
    assert client.post("/api/push", json=request).status_code == 400
    assert not tars_fleet.snapshot().history("app")
