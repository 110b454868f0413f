"""Editing a dict never copies a temporary or inherited value into the scope."""

import json
from typing import Any

import pytest
from pydantic import SecretStr
from starlette.testclient import TestClient

from tars_settings import Settings
from tars_settings.fleet.display.timeline import Timeline
from tars_settings.testing import InMemoryFleet
from tars_settings.ui import create_app
from tars_settings.ui.views.page_state import check_text, describe_page
from tests.support.waiting import wait_until


class App(Settings, service="app"):
    limits: dict[str, int] = {"a": 1, "b": 2}
    headers: dict[str, str] = {"x": "1"}
    rooms: dict[str, dict[str, int]] = {}
    extra: Any = {"a": [1]}
    logins: dict[str, SecretStr] = {}


@pytest.fixture
def live(tars_fleet: InMemoryFleet) -> Any:
    return tars_fleet.join(App, instance="kitchen", groups=["porto"])


def post(fleet: InMemoryFleet, route: str, scope: str, key: str, value: object) -> Any:
    client = TestClient(create_app(fleet, lambda _: "ann"))
    return client.post(f"/api/{route}", json={"scope": scope, "texts": {key: json.dumps(value)}})


def history(fleet: InMemoryFleet) -> list[tuple[str, str, str]]:
    return [
        (it.kind, it.label, it.old_source) for it in Timeline(fleet.snapshot(), "app").page().entries[0].differences
    ]


@pytest.mark.parametrize("scope", ["app", "_all"])
def test_a_temporary_entry_is_not_made_permanent(tars_fleet: InMemoryFleet, live: Any, scope: str) -> None:
    tars_fleet.push(scope, {"limits.a": 99}, for_s=600)
    assert f"limits.a is temporary in {scope}" in post(tars_fleet, "push", "app", "limits", {"a": 99}).text
    assert live.current.limits == {"a": 99, "b": 2}
    tars_fleet.advance(601)
    wait_until(lambda: live.current.limits == {"a": 1, "b": 2})
    post(tars_fleet, "push", "app", "limits", {"a": 1})
    wait_until(lambda: live.current.limits == {"a": 1})


def test_an_inherited_secret_still_follows_its_scope(tars_fleet: InMemoryFleet, live: Any) -> None:
    tars_fleet.push("_all", {"headers.token": "OLD"})
    post(
        tars_fleet,
        "push",
        "app",
        "headers",
        tars_fleet.snapshot().mask("app", {"headers": {"token": "OLD"}})["headers"],
    )
    wait_until(lambda: live.current.headers == {"token": "OLD"})
    assert ("removed", "headers.x", "default") in history(tars_fleet)
    tars_fleet.push("_all", {"headers.token": "NEW"})
    assert live.current.headers == {"token": "NEW"}


def test_the_history_lists_dropped_defaults_once(tars_fleet: InMemoryFleet, live: Any) -> None:
    tars_fleet.push("app", {"headers.Authorization": "S"})
    shown = tars_fleet.snapshot().mask("app", {"headers": {"Authorization": "S"}})["headers"]
    post(tars_fleet, "push", "app", "headers", shown)
    wait_until(lambda: live.current.headers == {"Authorization": "S"})
    assert history(tars_fleet) == [("removed", "headers.x", "default")]
    tars_fleet.push("app", {"headers": {"Authorization": "T"}})
    assert history(tars_fleet) == [("changed", "headers.Authorization", "")]


@pytest.mark.parametrize(
    ("pushed", "message"),
    [
        ({}, "would miss later pushes of limits.a to app"),
        ({"limits.b": 3}, "b is inherited from app: remove it there"),
        ({"limits.a": 1}, "limits.a is inherited from app: remove the default entry there"),
    ],
)
def test_a_group_keeps_following_its_service(
    tars_fleet: InMemoryFleet, live: Any, pushed: dict[str, int], message: str
) -> None:
    if pushed:
        tars_fleet.push("app", pushed)
    check = check_text(tars_fleet, "app@porto", "limits", '{"a": 1}')
    assert message in str(check["error"])
    assert not check["can_force"]
    assert message in post(tars_fleet, "preview", "app@porto", "limits", {"a": 1}).json()["error"]
    assert message in post(tars_fleet, "push", "app@porto", "limits", {"a": 1}).text
    tars_fleet.push("app", {"limits.a": 7})
    assert live.current.limits == {"a": 7, "b": pushed.get("limits.b", 2)}


def test_a_nested_edit_does_not_copy_its_inherited_neighbour(tars_fleet: InMemoryFleet, live: Any) -> None:
    tars_fleet.push("app", {"rooms": {"hall": {"low": 1, "high": 2}}})
    post(tars_fleet, "push", "app@porto", "rooms", {"hall": {"low": 1, "high": 3}})
    tars_fleet.push("app", {"rooms.hall.low": 0})
    wait_until(lambda: live.current.rooms == {"hall": {"low": 0, "high": 3}})


def test_the_preview_shows_pinned_defaults(tars_fleet: InMemoryFleet, live: Any) -> None:
    diff = post(tars_fleet, "preview", "app", "limits", {"a": 1}).json()["diff"]
    lines = [(line["sign"], line["label"], "".join(piece["text"] for piece in line["pieces"])) for line in diff]
    assert lines == [("-", "limits.b", "2 (default)"), ("=", "limits", "1 unchanged value (default → pushed)")]


@pytest.mark.parametrize("route", ["preview", "push", "rollout"])
def test_broken_json_does_not_replace_an_untyped_dict(tars_fleet: InMemoryFleet, live: Any, route: str) -> None:
    body = {"scope": "app", "texts": {"extra": '{"a": [1}'}, "force": True}
    body |= {"canary": ["porto"]} if route == "rollout" else {}
    response = TestClient(create_app(tars_fleet, lambda _: "ann")).post(f"/api/{route}", json=body)
    assert live.current.extra == {"a": [1]}
    assert response.json()["error"] == "extra: invalid JSON at line 1, column 9: expecting ',' delimiter"


def test_a_secret_dict_has_a_preview_if_secrets_are_not_revealed(tars_fleet: InMemoryFleet, live: Any) -> None:
    client = TestClient(create_app(tars_fleet, lambda _: "ann", reveal_secrets=False))
    preview = client.post("/api/preview", json={"scope": "app", "texts": {"logins": '{"ann": "sesame"}'}}).json()
    assert (preview["error"], [line["label"] for line in preview["diff"]]) == ("", ["logins"])


@pytest.mark.parametrize("wider", [{"limits.c": 3}, {"limits": {"c": 3}}])
def test_a_reset_promises_the_dict_that_the_worker_gets(tars_fleet: InMemoryFleet, live: Any, wider: Any) -> None:
    tars_fleet.push("_all", wider)
    tars_fleet.push("app", {"limits.b": 5})
    (promised,) = (it.inherited for it in describe_page(tars_fleet, "app").settings if it.info.key == "limits")
    tars_fleet.push("app", {}, unset=["limits"])
    assert json.loads(promised) == live.current.limits


@pytest.mark.parametrize(
    ("text", "can_store"),
    [
        ('{"a": "plain"}', True),
        ('{"mqtt://ann:sesame@host": "a"}', False),
        ('{"a": "x-api-key=sesame", "a": "plain"}', False),
        ('{"https://chat.invalid/hooks/Invented0Token1For2This3Test": "a"}', False),
    ],
)
def test_the_page_may_not_store_a_text_whose_secret_parsing_hides(tars_fleet, live, text, can_store):
    assert check_text(tars_fleet, "app", "headers", text)["can_store"] == can_store
