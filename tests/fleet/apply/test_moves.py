"""`apply` moves the value of a renamed setting, so that a release without the alias has it."""

import json
from contextlib import closing

import pytest
from pydantic import AliasChoices, Field

from tars_settings import Settings
from tests.support.command_line import Person


class Old(Settings, service="app"):
    threshold: int = 20


class Both(Settings, service="app"):
    gate: int = Field(20, validation_alias=AliasChoices("gate", "threshold"))


class Final(Settings, service="app"):
    gate: int = 20


def test_the_steps_of_a_rename_keep_the_value(tars_fleet, commit):
    with closing(tars_fleet.join(Old, instance="a")):
        commit({"threshold": 60}, "--prune")
    with closing(tars_fleet.join(Both, instance="a")):
        commit({"threshold": 60}, "--prune", "--dry-run")
        commit({"gate": 60}, "--prune", "--dry-run", exit_code=4)
        commit({"gate": 60}, "--prune")
        commit({"gate": 60}, "--prune", "--dry-run")
    final = tars_fleet.join(Final, instance="a")
    assert final.current.gate == 60
    assert "app keeps threshold" in commit({"gate": 60}, "--prune")
    tars_fleet.push("app", unset=["threshold"])
    assert "threshold" not in commit({"gate": 60}, "--prune")
    assert final.current.gate == 60


@pytest.mark.parametrize("is_offline", [False, True])
@pytest.mark.parametrize("value", [60, 70], ids=["same value", "new value"])
def test_both_names_get_the_value_while_the_old_release_may_run(tars_fleet, commit, is_offline, value):
    old = tars_fleet.join(Old, instance="a")
    commit({"threshold": 60})
    tars_fleet.join(Both, instance="b")
    if is_offline:
        old.close()
    commit({"gate": value}, "--prune")
    assert "Nothing to do" in commit({"gate": value}, "--prune")
    assert tars_fleet.join(Old, instance="c").current.threshold == value
    assert tars_fleet.join(Final, instance="d").current.gate == value


@pytest.mark.parametrize("is_offline", [False, True])
def test_a_dry_run_shows_a_move_as_one_setting(tars_fleet, commit, is_offline):
    old = tars_fleet.join(Old, instance="a")
    commit({"threshold": 60})
    tars_fleet.join(Both, instance="b")
    if is_offline:
        old.close()
    output = commit({"gate": 60}, "--dry-run", exit_code=4)
    assert output.count("~ gate: moves from threshold, with the same value") == 1
    assert "unchanged" not in output
    assert "1 setting to change" in output


def test_an_unset_of_the_old_name_is_applied_while_another_scope_has_that_name(tars_fleet, tmp_path):
    with closing(tars_fleet.join(Old, instance="a")):
        tars_fleet.push("app", {"threshold": 60})
        tars_fleet.push("app@a", {"threshold": 70})
    tars_fleet.join(Final, instance="a")
    output = Person("ann", tmp_path).type("unset", "app", "threshold")
    assert "1 of 1 worker applied it" in output
    assert "no setting" not in output


def test_an_outdated_value_under_the_new_name_is_replaced(tars_fleet, commit):
    tars_fleet.join(Both, instance="a")
    tars_fleet.push("app", {"gate": 50})
    tars_fleet.push("app", {"threshold": 60})
    commit({"gate": 60})
    assert tars_fleet.join(Final, instance="b").current.gate == 60


def test_a_value_of_all_moves_although_a_service_lacks_the_setting(tars_fleet, tmp_path):
    class Unrelated(Settings, service="mail"):
        retries: int = 1

    tars_fleet.join(Unrelated)
    tars_fleet.join(Both, instance="a")
    tars_fleet.push("_all", {"threshold": 60})
    (tmp_path / "all.json").write_text(json.dumps({"_all": {"gate": 60}}))
    Person("ci", tmp_path).type("apply", tmp_path / "all.json")
    assert tars_fleet.join(Final, instance="b").current.gate == 60


def test_every_entry_of_a_dict_moves(tars_fleet, commit):
    class Renaming(Settings, service="app"):
        quotas: dict[str, int] = Field({}, validation_alias=AliasChoices("quotas", "limits"))

    class Renamed(Settings, service="app"):
        quotas: dict[str, int] = {}

    tars_fleet.join(Renaming, instance="a")
    tars_fleet.push("app", {"limits": {"a": 1, "b": 2}})
    tars_fleet.push("app", {"quotas.a": 5})
    commit({"quotas": {"a": 5, "b": 2}})
    assert tars_fleet.join(Renamed, instance="b").current.quotas == {"a": 5, "b": 2}


@pytest.mark.parametrize("name", ["threshold", "gate"])
def test_a_move_waits_until_a_temporary_override_has_ended(tars_fleet, commit, name):
    both = tars_fleet.join(Both, instance="a")
    tars_fleet.push("app", {"threshold": 60})
    override = tars_fleet.push("app", {name: 1}, for_s=3600)
    commit({"gate": 60})
    assert both.current.gate == 1
    tars_fleet.roll_back("app", override.epoch)
    commit({"gate": 60})
    assert tars_fleet.join(Final, instance="b").current.gate == 60


def test_pruning_removes_a_deleted_setting_under_both_names(tars_fleet, commit):
    old, both = tars_fleet.join(Old, instance="a"), tars_fleet.join(Both, instance="b")
    commit({"gate": 60})
    commit({}, "--prune")
    assert (old.current.threshold, both.current.gate) == (20, 20)
