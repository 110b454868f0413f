"""The order of a dict's entries reaches the joined object, what is derived from it, and its callbacks."""

from collections import OrderedDict
from dataclasses import dataclass
from functools import cached_property
from queue import SimpleQueue
from typing import Annotated, Any
from uuid import UUID, uuid4

import pytest
from pydantic import AfterValidator, BaseModel, Field, RootModel

from tars_settings import Settings
from tests.support.command_line import Person
from tests.support.worker_internals import catch_up, reconnect, reload_and_wait

FORWARD, REVERSE = {"1": 5, "2": 6}, {"2": 6, "1": 5}


class Frozen(BaseModel, frozen=True):
    inner: dict[str, int] = {}


@dataclass
class Record:
    inner: dict[str, int]


class Router:
    """An object that is equal only to itself."""

    def __init__(self, routes):
        self.names = list(routes)


def as_is(value):
    return value


def nested(value):
    return {"inner": value}


@pytest.mark.parametrize(
    ("annotation", "wrap", "unwrap"),
    [
        (dict[str, int], as_is, as_is),
        (dict[int, int], as_is, as_is),
        (OrderedDict[str, int], as_is, as_is),
        (RootModel[dict[str, int]], as_is, lambda it: it.root),
        (Annotated[dict[str, int], AfterValidator(Router)], as_is, lambda it: it.names),
        (dict[str, Any], nested, lambda it: it["inner"]),
        (Frozen, nested, lambda it: it.inner),
        (Record, nested, lambda it: it.inner),
        (list[dict[str, int]], lambda it: [it], lambda it: it[0]),
    ],
)
def test_a_new_order_and_its_rollback_take_full_effect(tars_fleet, annotation, wrap, unwrap):
    class App(Settings, service="app"):
        routes: annotation | None = None

        def model_post_init(self, _context):
            self._router = Router(unwrap(self.routes) if self.routes else {})

        @cached_property
        def names(self):
            return list(unwrap(self.routes))

    def assert_order(expected):
        for held in (settings, live.current, calls.get(timeout=30).new):
            for names in (unwrap(held.routes), held.names, held._router.names):
                assert list(map(str, names)) == list(expected)

    settings, calls = App(), SimpleQueue()
    live = tars_fleet.join(settings)
    live.on_change(calls.put, "routes")
    for order in (FORWARD, REVERSE):
        assert tars_fleet.push("app", {"routes": wrap(order)}).applied
        assert_order(order)
    assert tars_fleet.roll_back("app").applied
    assert_order(FORWARD)


class Tenant(BaseModel):
    token: UUID = Field(default_factory=uuid4)


class Api(Settings, service="api"):
    rate: int = 0
    routes: dict[str, int] = {"z": 0}
    tenants: dict[str, Tenant] = {}
    ports: dict[str, int] = Field(FORWARD, json_schema_extra={"restart": True})

    @cached_property
    def router(self):
        return Router(self.routes)


@pytest.mark.parametrize(
    "pushes",
    [
        [{"routes": REVERSE}],
        [{"routes.c": 1}, {"routes.b": 2, "routes.a-1": 3}, {"routes.c": 4}],
        [{"routes": {"c": 1, "b": 2}}, {"routes.a": 3}, {"routes.c": 4}],
    ],
)
def test_unrelated_pushes_a_compaction_and_a_reconnect_change_no_order(tars_fleet, pushes):
    settings, calls = Api(), SimpleQueue()
    live = tars_fleet.join(settings)
    for values in pushes:
        tars_fleet.push("api", values)
    routes, router = settings.routes, settings.router
    live.on_change(calls.put, "routes")
    assert calls.get(timeout=30).new.routes == routes  # It has missed the pushes above.
    for rate in range(1, 14):  # A journal keeps only its last ten pushes complete.
        tars_fleet.push("api", {"rate": rate})
    reconnect(live)
    catch_up(live)
    assert settings.routes is routes
    assert settings.router is router
    tars_fleet.push("api", {"routes": {}})
    assert calls.get(timeout=30).new.routes == {}


def test_a_new_order_keeps_generated_values_and_needs_no_restart(tars_fleet):
    settings = Api()
    live = tars_fleet.join(settings)
    tars_fleet.push("api", {"tenants": {"a": {}, "b": {}}})
    before = list(settings.tenants.items())
    tars_fleet.push("api", {"tenants": {"b": {}, "a": {}}, "ports": REVERSE})
    assert list(settings.tenants.items()) == before[::-1]
    assert (list(settings.ports), live.status.restart) == (list(REVERSE), ())


def test_a_reload_applies_a_new_order(tars_fleet, tmp_path):
    path = tmp_path / ".env"
    path.write_text('ROUTES={"a":1,"b":2}')
    settings = Api(_env_file=path)
    live = tars_fleet.join(settings)
    assert settings.router.names == live.current.router.names == ["a", "b"]
    path.write_text('ROUTES={"b":2,"a":1}')
    reload_and_wait(live)
    assert settings.router.names == live.current.router.names == ["b", "a"]


def test_a_rollout_and_its_rollback_do_not_take_a_new_order_for_no_change(tars_fleet, tmp_path):
    ann = Person("ann", tmp_path)
    live = tars_fleet.join(Api, groups=["canary"])
    rollout = "push", "api", "--canary", "canary", "--bake", "1s"
    ann.type("push", "api", 'routes={"b":1}')
    assert "keep the order" not in ann.type(*rollout, 'routes={"b":1,"a":2}')
    assert "keep the order of routes" in ann.type(*rollout, 'routes={"a":2,"b":1}', "--no-strict")
    assert list(live.current.routes) == ["a", "b"]
    assert "No values changed" not in ann.type("rollback", "api")
    assert list(live.current.routes) == ["b", "a"]
