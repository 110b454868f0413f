"""What a read returns belongs to the caller: changing it changes no later read, push, rollback or export."""

import runpy
from pathlib import Path
from typing import Any

import msgspec
import pytest
from pydantic import Field

from tars_settings import Settings
from tars_settings.testing import InMemoryFleet

REFERENCE = runpy.run_path(str(Path(__file__).parents[2] / "docs" / "tools" / "write_reference.py"))
MARK = "changed-by-the-caller"
VALUES = {"hosts": ["given"], "routes": {"home": ["given"]}}


class AppSettings(Settings, service="app"):
    hosts: list[str] = []
    routes: dict[str, list[str]] = {"default": ["a"]}
    never_pushed: list[str] = Field(default=["a"], examples=[["b"]])


SNAPSHOT_READS = {
    "services": lambda it: it.services(),
    "workers": lambda it: it.workers(),
    "get": lambda it: [it.get("app", key) for key in ("hosts", "routes", "routes.default", "never_pushed")],
    "values": lambda it: it.values("app@kitchen"),
    "settings": lambda it: it.settings("app"),
    "rollouts": lambda it: it.rollouts("app"),
    "last_epoch": lambda it: it.last_epoch("app"),
    "notes": lambda it: it.notes(it.workers()[0]),
    "mask": lambda it: it.mask("app", VALUES),
    "parse": lambda it: it.parse("app", VALUES),
}
SHARED_BY_SNAPSHOT = {"history", "schema"}
FLEET_READS = {name: read for name, read in SNAPSHOT_READS.items() if name != "rollouts"} | {
    "history": lambda it: it.history("app"),
    "schema": lambda it: it.schema("app"),
    "scopes": lambda it: it.scopes("app"),
    "sort_scopes": lambda it: it.sort_scopes(["app@kitchen", "app"]),
    "overrides": lambda it: it.overrides("app"),
    "inherited": lambda it: it.inherited("app@kitchen"),
    "assignments": lambda it: it.assignments("app", with_replaced=True),
    "has_values": lambda it: it.has_values("app"),
    "is_up_to_date": lambda it: it.is_up_to_date(it.workers()[0]),
    "find_problems": lambda it: it.find_problems(it.workers()[0]),
    "history_gaps": lambda it: it.history_gaps("app"),
    "plan_rollback": lambda it: it.plan_rollback("app"),
    "secret_keys": lambda it: it.secret_keys("app", ["hosts", "token"]),
    "find_keys": lambda it: it.find_keys("app", ["HOSTS"]),
    "find_ambiguous": lambda it: it.find_ambiguous("app", ["hosts"]),
    "problems": lambda it: it.problems,
    "disconnected_at": lambda it: it.disconnected_at,
    "keys": lambda it: it.keys.writers,
    "ask": lambda it: [answer.settings for answer in it.ask(it.workers()).values()],
    "export": lambda it: it.export(),
    "worker_environment": lambda it: it.worker_environment("app"),
    "follow_push": lambda it: it.follow_push("app", it.history("app")[-1].epoch),
}
NOT_READS = {
    *("open", "close", "snapshot", "for_readers", "refresh", "follow", "wait_for_news", "wait_for_news_async"),
    *("push", "roll_back", "roll_out", "abort_rollout", "forget"),
    *("check", "check_rollout", "check_grants", "try_signing"),
}


def change_deeply(value: Any) -> None:
    """Add `MARK` to every list, set and dict in a value."""
    if isinstance(value, msgspec.Struct):
        value = msgspec.structs.astuple(value)
    if isinstance(value, dict):
        change_deeply(tuple(value.values()))
        value[MARK] = MARK
    elif isinstance(value, list | set | tuple):
        for item in value:
            change_deeply(item)
        if isinstance(value, list):
            value.append(MARK)
        elif isinstance(value, set):
            value.add(MARK)


@pytest.fixture
def live(tars_fleet: InMemoryFleet) -> Any:
    """A worker of a service with pushes, a rollout and an override."""
    live = tars_fleet.join(AppSettings, instance="kitchen", groups=["canary"])
    tars_fleet.push("app", {"hosts": ["first"], "routes.home": ["first"]})
    assert tars_fleet.roll_out("app", {"hosts": ["second"]}, canary=["canary"], bake_s=1).is_ok
    tars_fleet.push("app@kitchen", {"routes.own": ["own"]})
    tars_fleet.push("app", {"hosts": ["third"]})
    return live


def test_every_documented_read_is_tested() -> None:
    members = REFERENCE["MEMBERS"]
    assert set(members["FleetSnapshot"].split()) == {*SNAPSHOT_READS, *SHARED_BY_SNAPSHOT}
    assert {*members["Fleet"].split(), *REFERENCE["list_shortcuts"]()} == {*FLEET_READS, *NOT_READS}


def test_changing_the_result_of_a_read_changes_nothing_else(tars_fleet: InMemoryFleet, live: Any) -> None:
    snapshot = tars_fleet.snapshot("app")
    reads = [(f"Fleet.{name}", read, tars_fleet) for name, read in FLEET_READS.items()]
    reads += [(f"FleetSnapshot.{name}", read, snapshot) for name, read in SNAPSHOT_READS.items()]

    for name, read, reader in reads:
        change_deeply(read(reader))
        changed = [other for other, read_again, reader in reads if MARK in repr(read_again(reader))]
        assert not changed, f"{name} shares an object with {changed}"

    assert tars_fleet.roll_back("app").is_ok
    assert live.current.hosts == ["second"]


def test_changing_the_result_of_a_push_changes_no_read(tars_fleet: InMemoryFleet, live: Any) -> None:
    tars_fleet.push("app", {"hosts": ["temporary"]}, for_s=600)
    result = tars_fleet.push("app", {"hosts": ["shorter"]}, for_s=60)
    assert [it.value for it in result.ended] == [["temporary"]]
    change_deeply(result)
    assert [name for name, read in FLEET_READS.items() if MARK in repr(read(tars_fleet))] == []
