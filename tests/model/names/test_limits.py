"""Each limit is needed. Once the library is right in such a case, delete the limit, here and in the reference."""

from pathlib import Path

import pytest

from tests.model.names.judge import judge
from tests.model.names.limits import Limit
from tests.model.names.meanings import find_meanings, list_numbers
from tests.model.names.services import Declaration, SettingsClass
from tests.model.names.trial import Trial

DB = Declaration("db", fields=(Declaration("pool_size"),))
CASES = {
    Limit.SHARED_FIELD_WITH_ALIAS: (
        "POOLSIZE",
        SettingsClass("Orders", (Declaration("pool_size", ("pool_size", "poolSize")),)),
        SettingsClass("Reports", (Declaration("pool_size"),)),
    ),
    Limit.SHARED_PREFIX: (
        "APP_DB__POOL_SIZE",
        SettingsClass("Orders", (DB,), prefix="APP_"),
        SettingsClass("Reports", (DB,), prefix="APP_", delimiter=None),
    ),
    Limit.CASE_SENSITIVE_NEIGHBOUR: (
        "ORDERS_DB__POOL_SIZE",
        SettingsClass("Orders", (DB,), prefix="ORDERS_"),
        SettingsClass("Reports", (DB,), is_case_sensitive=True),
    ),
    Limit.UNREAD_VARIABLE: ("DB_POOL_SIZE", SettingsClass("Orders", (DB,), delimiter="_")),
}


@pytest.mark.parametrize("limit", Limit)
def test_each_limit_is_needed(tars_fleet, tmp_path, limit):
    name, *classes = CASES[limit]
    service = {"old": tuple(classes)}
    meanings = find_meanings(list(list_numbers(service)), name)
    trial = Trial(tars_fleet, tmp_path, service)
    trial.start_workers()
    assert judge(trial.push(name), meanings) is limit


def test_each_limit_is_in_the_reference():
    page = (Path(__file__).parents[3] / "docs/reference/values.rst").read_text()
    assert [limit for limit in Limit if f"- **{limit.value}.**" not in page] == []
