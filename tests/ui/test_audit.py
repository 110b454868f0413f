"""Who may see and do what on the page, and the log records about it."""

import logging

import pytest
from starlette.applications import Starlette
from starlette.routing import Mount
from starlette.testclient import TestClient

from tars_settings import Settings, join
from tars_settings.testing import InMemoryFleet
from tars_settings.ui import create_app
from tests.support.waiting import wait_until
from tests.ui.logins import get_user

FORGERY = "x\nann revealed token of app\x1b[2K"


class DoorSettings(Settings, service="door"):
    note: str = ""
    lock: int = 1
    label: str = ""
    city: str = "Berlin"
    rooms: dict[str, list[str]] = {}


@pytest.fixture
def client(tars_fleet: InMemoryFleet) -> TestClient:
    """An application with the page below `/settings`. The header `user` is the login."""
    tars_fleet.push("app", {"token": "sesame"}, force=True)
    page = create_app(tars_fleet, get_user)
    return TestClient(Starlette(routes=[Mount("/settings", page)]))


def test_a_change_asks_once_who_is_logged_in_and_a_question_also_whether_this_person_could_change_something(
    tars_fleet: InMemoryFleet,
) -> None:
    methods: list[str] = []
    client = TestClient(create_app(tars_fleet, lambda request: methods.append(request.method) or "ann"))
    assert client.post("/api/push", json={"scope": "app", "values": {"volume": 1}, "force": True}).status_code == 200
    assert methods == ["POST"]
    assert client.get("/api/services").status_code == 200
    assert methods == ["POST", "GET", "POST"]


# These tests set no level: without configuration, Python shows warnings only.
def test_the_log_names_who_looked_at_a_secret_and_who_was_refused_what(
    client: TestClient, caplog: pytest.LogCaptureFixture
) -> None:
    push = {"scope": "app", "values": {"volume": 1}, "unset": ["token"], "expect_epoch": 9}
    for address in ("/settings/api/reveal", "/settings/api/reveal/"):
        assert client.post(address, json={"scope": "app", "key": "token"}, headers={"user": "ann"}).text == '"sesame"'
    assert client.post("/settings/api/push/", json=push, headers={"user": "ben"}).status_code == 409
    assert client.post("/settings/api/push", json=push).status_code == 401
    long_name = client.post("/settings/api/undo", json={"scope": "app", "epoch": 1}, headers={"user": "x" * 1001})
    assert "the user name has 1001 characters" in long_name.text
    assert client.post("/settings/api/push", json=push, headers={"user": "eva"}).status_code == 403
    assert client.post("/settings/api/push", content="{", headers={"user": "eva"}).status_code == 403
    check = {"scope": "app", "key": "token", "text": "x"}
    assert client.post("/settings/api/check", json=check, headers={"user": "ben"}).status_code == 200
    assert client.get("/settings/api/services").status_code == 401
    records = [record for record in caplog.records if record.name == "tars_settings.audit"]
    assert [(record.event, record.user, record.route, record.scope, record.keys) for record in records] == [
        ("revealed", "ann", "/settings/api/reveal", "app", "token"),
        ("revealed", "ann", "/settings/api/reveal", "app", "token"),
        ("refused", "ben", "/settings/api/push", "app", "volume, token"),
        ("refused", "", "/settings/api/push", "", ""),
        ("refused", "x" * 1001, "/settings/api/undo", "app", ""),
        ("refused", "eva", "/settings/api/push", "app", "volume, token"),
        ("refused", "eva", "/settings/api/push", "", ""),
    ]
    assert "the latest revision of app is 1, not 9" in records[2].reason
    assert "sesame" not in caplog.text


def test_a_request_in_latin_1_is_invalid_and_a_denied_one_is_logged(
    client: TestClient, caplog: pytest.LogCaptureFixture
) -> None:
    body = '{"scope": "app", "values": {"room": "Küche"}}'.encode("latin-1")
    assert client.post("/settings/api/push", content=body, headers={"user": "ben"}).status_code == 400
    assert client.post("/settings/api/push", content=body, headers={"user": "eva"}).status_code == 403
    assert "eva was denied" in caplog.text


def test_a_typed_text_adds_no_line_to_the_log(client: TestClient, caplog: pytest.LogCaptureFixture) -> None:
    client.post("/settings/api/reveal", json={"scope": "app", "key": FORGERY}, headers={"user": "ben"})
    client.post("/settings/api/reveal", json={"scope": FORGERY, "key": "token"}, headers={"user": "ben"})
    client.post("/settings/api/x%1B[2Kann revealed token of app")
    texts = [text for record in caplog.records for text in (record.getMessage(), *map(str, vars(record).values()))]
    assert len(caplog.records) == 3
    assert [text for text in texts if "revealed" in text and not text.isprintable()] == []


@pytest.mark.parametrize(("user", "reveals", "shown"), [("ann", True, "4711"), ("ann", False, ""), ("eva", True, "")])
def test_people_who_may_only_read_see_no_texts_of_environments(
    user: str, reveals: bool, shown: str, tars_fleet: InMemoryFleet, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Each of them can be a secret that its class calls a `str`."""
    monkeypatch.setenv("NOTE", "type 4711")
    monkeypatch.setenv("LOCK", "2")
    monkeypatch.setenv("ROOMS", '{"hall": ["4711"]}')
    tars_fleet.push("door", {"label": "front", "note": "ring"}, force=True)
    client = TestClient(create_app(tars_fleet, get_user, reveal_secrets=reveals), headers={"user": user})
    with join(DoorSettings):
        wait_until(lambda: tars_fleet.workers("door") and tars_fleet.workers("door")[0].status.answers)
        worker = tars_fleet.workers("door")[0].name
        in_use = {used["key"]: used["value"] for used in client.get(f"/api/explain?scope={worker}").json()}
        one = client.get(f"/api/explain?scope={worker}&key=note").json()[0]
        settings = client.get(f"/api/settings?scope={worker}").text
        answer = client.post("/api/push", json={"scope": "door", "values": {"note": "knock"}}).text
    assert (in_use["lock"], in_use["label"], in_use["city"]) == (2, "front", "Berlin")
    assert in_use["note"] == ("type 4711" if shown else "**********")
    assert in_use["rooms"] == {"hall": ["4711" if shown else "**********"]}
    assert one["hides"][0].startswith('"ring" from fleet, push 1')
    assert ("4711" in settings, "4711" in answer) == (bool(shown), bool(shown))


def test_the_log_works_beside_a_record_factory_that_sets_the_same_names(
    client: TestClient, caplog: pytest.LogCaptureFixture, request: pytest.FixtureRequest
) -> None:
    plain = logging.getLogRecordFactory()

    def with_user(*arguments, **options):
        record = plain(*arguments, **options)
        record.user = record.event = "the application's"
        return record

    request.addfinalizer(lambda: logging.setLogRecordFactory(plain))
    logging.setLogRecordFactory(with_user)
    response = client.post("/settings/api/reveal", json={"scope": "app", "key": "token"}, headers={"user": "ann"})
    assert response.text == '"sesame"'
    assert [(record.user, record.keys) for record in caplog.records] == [("ann", "token")]
