"""An edited dict becomes the smallest push that copies no temporary, inherited or masked value."""

import json
from typing import Any
from unittest.mock import patch

import pytest
from pydantic import Field

from tars_settings import Fleet, PushError, Settings
from tars_settings.fleet.push.edits import parse_edits
from tars_settings.protocol.writing import entry_places
from tars_settings.testing import InMemoryFleet


class ApiSettings(Settings, service="api"):
    limits: dict[str, int] = {"a": 1, "b": 2}
    urls: dict[str, str] = {"db": "postgres://ann:sesame@db/main", "docs": "none"}


@pytest.fixture
def fleet(tars_fleet: InMemoryFleet) -> InMemoryFleet:
    tars_fleet.join(ApiSettings, instance="hall")
    return tars_fleet


def edit(fleet: Fleet, scope: str, edited: dict[str, Any], key: str = "limits") -> tuple[dict[str, Any], list[str]]:
    shown = fleet.mask("api", {setting.info.key: setting.value for setting in fleet.settings(scope)})
    return parse_edits(fleet.snapshot(scope), scope, {key: json.dumps(edited)}, shown)


def test_only_removing_a_default_entry_pushes_the_whole_dict(fleet: InMemoryFleet) -> None:
    fleet.push("api", {"limits.c": 3})
    assert edit(fleet, "api", {"a": 5, "b": 2, "c": 3}) == ({"limits.a": 5}, [])
    assert edit(fleet, "api", {"a": 1, "b": 2}) == ({}, ["limits.c"])
    assert edit(fleet, "api", {"b": 2, "c": 4, "d": 5}) == ({"limits": {"b": 2, "c": 4, "d": 5}}, [])
    assert edit(fleet, "api", {"b": 2}) == ({"limits": {"b": 2}}, [])
    assert edit(fleet, "api", {"a": 1, "b": 2, "c": 3}) == ({"limits": {"a": 1, "b": 2, "c": 3}}, [])


def test_only_a_push_of_an_entry_looks_for_places(tars_fleet: InMemoryFleet) -> None:
    tars_fleet.join(ApiSettings)
    with patch.object(entry_places, "find_slots", wraps=entry_places.find_slots) as find_slots:
        tars_fleet.push("api", {"limits": {"a": 3}})
        assert not find_slots.called
        tars_fleet.push("api", {"limits.a": 4})
        assert find_slots.called


def test_an_edit_moves_entries_or_is_refused(fleet: InMemoryFleet) -> None:
    values, _ = edit(fleet, "api", {"b": 2, "a": 1})
    assert list(values["limits"]) == ["b", "a"]
    with pytest.raises(PushError, match="would not move its entries"):
        edit(fleet, "api", {"b": 3, "a": 1})
    fleet.push("_all", {"limits.a": 1})
    with pytest.raises(PushError, match="would not move its entries"):
        edit(fleet, "api", {"b": 2, "a": 1})


def test_an_inherited_entry_is_neither_copied_nor_removed(fleet: InMemoryFleet) -> None:
    fleet.push("_all", {"limits.c": 3})
    assert edit(fleet, "api", {"a": 1, "b": 2, "c": 3}) == ({}, [])
    assert edit(fleet, "api", {"b": 2, "c": 3}) == ({"limits": {"b": 2}}, [])
    with pytest.raises(PushError, match=r"^limits.c is inherited from _all"):
        edit(fleet, "api", {"a": 1, "b": 2})
    fleet.push("_all", {"limits.b": 7})
    with pytest.raises(PushError, match=r"limits.a is a default entry.* but limits.b is inherited from _all"):
        edit(fleet, "api", {"b": 7, "c": 3})
    assert edit(fleet, "api", {"b": 8, "c": 3}) == ({"limits": {"b": 8}}, [])


def test_a_temporary_entry_is_not_made_permanent(fleet: InMemoryFleet) -> None:
    fleet.push("api", {"limits.c": 3}, for_s=600)
    with pytest.raises(PushError, match=r"but limits.c is temporary in api"):
        edit(fleet, "api", {"b": 2, "c": 3})


def test_a_whole_dict_pins_no_default_on_a_worker_and_copies_no_mask(fleet: InMemoryFleet) -> None:
    with pytest.raises(PushError, match=r"api@hall would miss later pushes of limits.b to api"):
        edit(fleet, "api@hall", {"b": 2})
    assert edit(fleet, "api@hall", {"b": 3}) == ({"limits": {"b": 3}}, [])
    masked = fleet.mask("api", {"urls": {"db": "postgres://ann:sesame@db/main"}})["urls"]
    with pytest.raises(PushError, match=r"the default of urls.db is masked"):
        edit(fleet, "api", masked, "urls")


def test_edits_that_cannot_be_pushed_are_rejected(fleet: InMemoryFleet) -> None:
    snapshot, shown = fleet.snapshot("api"), {"limits": {"a": 1, "b": 2, "own": 3}}
    with pytest.raises(PushError, match=r"limits.own is set by the worker itself"):
        parse_edits(snapshot, "api", {"limits": '{"a": 1, "b": 2}'}, shown)
    with pytest.raises(PushError, match=r"^limits: "):
        parse_edits(snapshot, "api", {"limits": '{"a": 1,'}, shown)


class ProxySettings(Settings, service="proxy"):
    routes: dict[str, dict[str, Any]] = {"db": {"hosts": [{"url": "postgres://ann:sesame@db/main"}], "weight": 1}}


def test_an_edit_beside_a_deeply_nested_mask_does_not_push_the_mask(tars_fleet: InMemoryFleet) -> None:
    tars_fleet.join(ProxySettings, instance="hall")
    routes = tars_fleet.mask("proxy", {"routes": ProxySettings.model_fields["routes"].default})["routes"]
    routes["db"]["weight"] = 2
    shown = tars_fleet.mask("proxy", {setting.info.key: setting.value for setting in tars_fleet.settings("proxy")})
    edits = parse_edits(tars_fleet.snapshot("proxy"), "proxy", {"routes": json.dumps(routes)}, shown)
    assert edits == ({"routes.db.weight": 2}, [])


class RouterSettings(Settings, service="router"):
    routes: dict[str, int] = Field(default_factory=dict)
    pools: dict[str, dict[str, int]] = {}


def push_edit(fleet: Fleet, scope: str, key: str, shown: dict[str, Any], edited: dict[str, Any]) -> None:
    values, unset = parse_edits(fleet.snapshot(scope), scope, {key: json.dumps(edited)}, {key: shown})
    fleet.push(scope, values, unset=unset)


@pytest.mark.parametrize("scope", ["router", "router@berlin", "router@hall"])
def test_the_first_entries_of_a_dict_keep_their_order(tars_fleet: InMemoryFleet, scope: str) -> None:
    live = tars_fleet.join(RouterSettings, instance="hall", groups=["berlin"])
    push_edit(tars_fleet, scope, "routes", {}, {"/api/v2": 1, "/api": 2, "/": 3})
    assert list(live.current.routes) == ["/api/v2", "/api", "/"]


def test_first_entries_do_not_replace_one_that_was_pushed_meanwhile(tars_fleet: InMemoryFleet) -> None:
    live = tars_fleet.join(RouterSettings)
    tars_fleet.push("router", {"routes.c": 3})
    push_edit(tars_fleet, "router", "routes", {}, {"b": 1, "a": 2})
    assert live.current.routes == {"a": 2, "b": 1, "c": 3}


def test_first_entries_do_not_replace_one_that_is_temporarily_unset(tars_fleet: InMemoryFleet) -> None:
    live = tars_fleet.join(RouterSettings)
    tars_fleet.push("router", {"routes.c": 3})
    tars_fleet.push("router", unset=["routes.c"], for_s=600)
    epoch = tars_fleet.last_epoch("router")
    push_edit(tars_fleet, "router", "routes", {}, {"b": 1, "a": 2})
    tars_fleet.roll_back("router", epoch)
    assert live.current.routes == {"a": 2, "b": 1, "c": 3}


def test_an_entry_that_was_pushed_whole_is_pushed_whole_again(tars_fleet: InMemoryFleet) -> None:
    live = tars_fleet.join(RouterSettings)
    tars_fleet.push("router", {"pools.eu": {"b": 1, "a": 2}})
    push_edit(tars_fleet, "router", "pools", {"eu": {"b": 1, "a": 2}}, {"eu": {"z": 0, "b": 5, "a": 2}})
    assert list(live.current.pools["eu"].items()) == [("z", 0), ("b", 5), ("a", 2)]


class PoolSettings(Settings, service="pool"):
    pools: dict[str, dict[str, int]] = {"eu": {"a": 1, "b": 2}}


def test_a_default_can_be_removed_from_an_entry_that_was_pushed_in_parts(tars_fleet: InMemoryFleet) -> None:
    live = tars_fleet.join(PoolSettings, groups=["berlin"])
    tars_fleet.push("pool@berlin", {"pools.eu.c": 3})
    push_edit(tars_fleet, "pool@berlin", "pools", {"eu": {"a": 1, "b": 2, "c": 3}}, {"eu": {"b": 2, "c": 3}})
    assert live.current.pools == {"eu": {"b": 2, "c": 3}}
