"""A push to a dict's entry moves no entry, and a rollback restores the order."""

import json
from random import Random

import pytest
from pydantic import BaseModel, field_validator

from tars_settings import Settings
from tars_settings.errors import PushError
from tars_settings.testing import InMemoryFleet
from tests.support.command_line import Person
from tests.support.dict_changes import apply_changes, draw_changes

ORDER = ["/api", "/static", "*"]


class Audio(BaseModel):
    gain: int = 0


class Nested(Settings, service="app"):
    routes: dict[str, dict[str, int]] = {}


class App(Settings, service="app"):
    routes: dict[str, int] = {}
    audio: Audio = Audio()
    microphones: dict[str, Audio] = {}


def add_routes(fleet):
    for name in ORDER:
        fleet.push("app", {f"routes.{name}": 1})


@pytest.mark.parametrize("seed", range(6))
def test_a_worker_holds_what_a_python_dict_would(tars_fleet, seed):
    random, live = Random(seed), tars_fleet.join(Nested)
    routes, states = {}, {}
    for _ in range(15):
        values, unset = draw_changes(random, routes)
        before, routes = routes, apply_changes(routes, values, unset)
        epoch = tars_fleet.push("app", values, unset=unset).epoch
        states[epoch] = routes
        assert json.dumps(live.current.routes) == json.dumps(routes)
        chance = random.random()
        if chance < 0.25:
            tars_fleet.roll_back("app", epoch)
            routes = before
        elif chance < 0.4 and len(states) > 1:
            target = random.choice(list(states)[:-1])
            tars_fleet.roll_back("app", to=target)
            routes = states[target]
        assert json.dumps(live.current.routes) == json.dumps(routes)


@pytest.mark.parametrize(
    "temporary", [{"values": {"routes./api": 2}}, {"unset": ["routes./api"]}, {"unset": ["routes"]}]
)
def test_an_entry_that_is_changed_during_a_temporary_push_keeps_its_place(temporary):
    with InMemoryFleet(manual_clock=True) as fleet:
        live = fleet.join(App)
        add_routes(fleet)
        fleet.push("app", for_s=60, **temporary)
        fleet.push("app", {"routes./api": 3})
        fleet.advance(120)
        assert list(live.current.routes.items()) == [("/api", 3), ("/static", 1), ("*", 1)]


def test_a_temporary_entry_keeps_its_place_when_it_becomes_permanent(tars_fleet):
    live = tars_fleet.join(App)
    tars_fleet.push("app", {"routes./api": 1}, for_s=600)
    tars_fleet.push("app", {"routes.*": 1})
    for for_s in (600, 0):
        tars_fleet.push("app", {"routes./api": for_s}, for_s=for_s)
        assert list(live.current.routes) == ["/api", "*"]


def test_a_group_and_a_rollout_move_no_entry(tars_fleet, tmp_path):
    canary, other = tars_fleet.join(App, groups=["canary"]), tars_fleet.join(App, instance="other")
    add_routes(tars_fleet)
    tars_fleet.push("app@canary", {"routes./static": 2})
    Person("ann", tmp_path).type("push", "app", "routes./api=3", "--canary", "canary", "--bake", "1s")
    assert list(canary.current.routes.items()) == [("/api", 3), ("/static", 2), ("*", 1)]
    assert list(other.current.routes.items()) == [("/api", 3), ("/static", 1), ("*", 1)]


def test_workers_validate_the_order_that_they_will_get(tars_fleet):
    class Checked(Settings, service="app"):
        routes: dict[str, int] = {}

        @field_validator("routes")
        @classmethod
        def ends_with_catch_all(cls, routes):
            assert "*" not in list(routes)[:-1]
            return routes

    tars_fleet.join(Checked)
    add_routes(tars_fleet)
    assert tars_fleet.push("app", {"routes./api": 2}).applied
    with pytest.raises(PushError):
        tars_fleet.push("app", {"routes./new": 2})


def test_only_a_changed_entry_costs_space(tars_fleet):
    tars_fleet.join(App)
    for gain in (1, 2):
        tars_fleet.push("app", {"audio.gain": gain, f"routes.r{gain}": 1, "microphones.door.gain": gain})
    (journal,) = tars_fleet.snapshot().pushes.store.journals("app")
    stated = [list(json.loads(text).get("places", ())) for text in journal.deltas_by_text]
    assert stated == [[], ["microphones.door"]]


def test_repeating_the_push_that_added_an_entry_publishes_nothing(tars_fleet):
    tars_fleet.join(App)
    first, second = (tars_fleet.push("app", {"routes.a": 1}) for _ in range(2))
    assert second.epoch == first.epoch
