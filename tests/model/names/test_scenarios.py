"""The smallest services in which a name could change a setting that no worker reads under it."""

from dataclasses import replace

import pytest

from tests.model.names.judge import Verdict, judge
from tests.model.names.meanings import find_meanings, list_numbers
from tests.model.names.services import Declaration, SettingsClass
from tests.model.names.trial import Trial

DB = Declaration("db", fields=(Declaration("pool_size"),))
WITH_ALIAS = SettingsClass("Orders", (Declaration("pool_size", ("pool_size", "poolSize")),))
WITHOUT_ALIAS = SettingsClass("Reports", (Declaration("pool_size"),))
CASES = {
    "an alias of one class": ("poolSize", WITH_ALIAS, WITHOUT_ALIAS),
    "an alias of one class in upper case": ("POOLSIZE", WITH_ALIAS, WITHOUT_ALIAS),
    "a shared prefix": (
        "APP_DB__POOL_SIZE",
        SettingsClass("Orders", (DB,), prefix="APP_"),
        SettingsClass("Reports", (DB,), prefix="APP_", delimiter=None),
    ),
    "a shared prefix in a case-sensitive class": (
        "APP_DB__POOL_SIZE",
        SettingsClass("Orders", (DB,), prefix="APP_"),
        SettingsClass("Reports", (DB,), prefix="APP_", is_case_sensitive=True),
    ),
    "a shared prefix that an alias ignores": (
        "APP_POOL_SIZE",
        replace(WITH_ALIAS, prefix="APP_"),
        replace(WITHOUT_ALIAS, prefix="APP_"),
    ),
    "a shared prefix that a section's alias ignores": (
        "APP_DB.pool_size",
        SettingsClass("Orders", (replace(DB, aliases=("db",)),), prefix="APP_"),
        SettingsClass("Reports", (DB,), prefix="APP_"),
    ),
    "a section's alias that is another spelling of a neighbour's section": (
        "DB.pool_size",
        SettingsClass("Orders", (replace(DB, name="new_db", aliases=("new_db", "db")),), prefix="ORDERS_"),
        SettingsClass("Reports", (DB,), prefix="REPORTS_"),
    ),
    "a case-sensitive neighbour": (
        "ORDERS_DB__POOL_SIZE",
        SettingsClass("Orders", (DB,), prefix="ORDERS_"),
        SettingsClass("Reports", (DB,), is_case_sensitive=True),
    ),
    "a variable that is split too often": ("DB_POOL_SIZE", SettingsClass("Orders", (DB,), delimiter="_")),
}


@pytest.mark.parametrize("case", CASES)
def test_no_command_changes_another_setting(tars_fleet, tmp_path, case):
    name, *classes = CASES[case]
    service = {"old": tuple(classes)}
    meanings = find_meanings(list(list_numbers(service)), name)
    trial = Trial(tars_fleet, tmp_path, service)
    trial.start_workers()
    trial.fill()
    for command in (trial.push, trial.push_file, trial.unset):
        effect = command(name)
        assert judge(effect, meanings) is not Verdict.WRONG, effect


@pytest.mark.parametrize("name", ["POOL_SIZE", "REPORTS_POOL_SIZE"])
def test_with_different_prefixes_each_variable_beside_an_alias_is_accepted(tars_fleet, tmp_path, name):
    service = {"old": (replace(WITH_ALIAS, prefix="APP_"), replace(WITHOUT_ALIAS, prefix="REPORTS_"))}
    trial = Trial(tars_fleet, tmp_path, service)
    trial.start_workers()
    effect = trial.push(name)
    assert (effect.exit_code, len(effect.changed)) == (0, 1)
