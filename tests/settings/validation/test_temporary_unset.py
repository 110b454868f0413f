"""While it lasts, a temporary unset has the same effect as a permanent one."""

from collections.abc import Iterator
from typing import Any

import pytest
from pydantic import BaseModel, Field

from tars_settings import Settings, explain
from tars_settings.fleet.changes import Changes
from tars_settings.fleet.preview.preview import preview_push
from tars_settings.testing import InMemoryFleet

SERVICE, GROUP = "app", "app@east"
TTL_S = 60


class Proxy(BaseModel):
    host: str = "proxy"
    port: int = Field(80, lt=100)


class App(Settings, service="app", env_prefix="APP_"):
    spare: Proxy | None = None
    proxies: dict[str, Proxy] = {}
    quotas: dict[str, dict[str, int]] = {}


def proxy(port: int, host: str = "proxy") -> dict[str, Any]:
    return {"host": host, "port": port}


CASES = {
    "an optional model": ([(GROUP, {"spare.port": 1})], "spare.port", {}),
    "a model in a dict": ([(GROUP, {"proxies.eu-1.port": 1})], "proxies.eu-1.port", {}),
    "a dict in a dict": ([(GROUP, {"quotas.staff.read": 1})], "quotas.staff.read", {}),
    "a parent": ([(GROUP, {"quotas.staff.read": 1})], "quotas.staff", {}),
    "a sibling stays": ([(GROUP, {"spare.port": 1, "spare.host": "a"})], "spare.port", {"spare": proxy(80, "a")}),
    "a whole entry stays": ([(GROUP, {"proxies.a": {"port": 1}})], "proxies.a.port", {"proxies": {"a": proxy(80)}}),
    "a lower scope has a value": (
        [(SERVICE, {"spare.port": 2}), (GROUP, {"spare.port": 1})],
        "spare.port",
        {"spare": proxy(2)},
    ),
    "a lower scope has null": ([(SERVICE, {"spare": None}), (GROUP, {"spare.port": 1})], "spare.port", {}),
    "a lower scope has an invalid value": (
        [(SERVICE, {"spare.port": 2}), (GROUP, {"spare.port": 1}), (SERVICE, {"spare.port": 500})],
        "spare.port",
        {"spare": proxy(2)},
    ),
    "the name of a variable": ([(GROUP, {"APP_SPARE.port": 1})], "APP_SPARE.port", {}),
    "the other name has a value": (
        [(GROUP, {"APP_SPARE.port": 2}), (GROUP, {"spare.port": 1})],
        "spare.port",
        {"spare": proxy(2)},
    ),
}
"""The earlier pushes, the key that is then unset in the group, and the fields that differ from their defaults."""


@pytest.fixture
def fleet() -> Iterator[InMemoryFleet]:
    with InMemoryFleet(manual_clock=True) as fleet:
        yield fleet


def changed_fields(settings: App) -> dict[str, Any]:
    return {name: value for name, value in settings.model_dump().items() if value}


def push_all(fleet: InMemoryFleet, pushes: list[tuple[str, dict[str, Any]]]) -> None:
    for scope, values in pushes:
        fleet.push(scope, values, force=True)
        fleet.advance(1)


@pytest.mark.parametrize("end", ["expiry", "rollback"])
@pytest.mark.parametrize(("pushes", "key", "expected"), CASES.values(), ids=CASES)
def test_a_temporary_unset_removes_a_value_until_it_ends(fleet, pushes, key, expected, end):
    running = fleet.join(App, instance="running", groups=["east"])
    push_all(fleet, pushes)
    before = changed_fields(running.current)

    fleet.push(GROUP, unset=[key], for_s=TTL_S, force=True)
    started = fleet.join(App, instance="started", groups=["east"])
    assert changed_fields(running.current) == changed_fields(started.current) == expected

    if end == "expiry":
        fleet.advance(TTL_S)
    else:
        fleet.roll_back(GROUP)
    assert changed_fields(running.current) == changed_fields(started.current) == before


def reports_of_unset(pushes: list[tuple[str, dict[str, Any]]], key: str, for_s: int) -> dict[str, Any]:
    with InMemoryFleet(manual_clock=True) as fleet:
        live = fleet.join(App, instance="one", groups=["east"])
        push_all(fleet, pushes)
        preview = preview_push(fleet.snapshot(), GROUP, Changes({}, [key], for_s=for_s))
        result = fleet.push(GROUP, unset=[key], for_s=for_s, force=True)
        origins = [explain(live.current, name).winner for name in App.model_fields]
        return {
            "preview": [(difference.key, difference.old, difference.new) for difference in preview.differences],
            "applied": result.applied,
            "values": fleet.snapshot().values(GROUP),
            "list": {setting.info.key: setting.value for setting in fleet.settings("app@one")},
            "explain": [(origin.source, origin.value) for origin in origins],
        }


@pytest.mark.parametrize("case", CASES)
def test_operators_see_a_temporary_unset_as_they_see_a_permanent_one(case):
    pushes, key, _ = CASES[case]
    assert reports_of_unset(pushes, key, for_s=TTL_S) == reports_of_unset(pushes, key, for_s=0)
