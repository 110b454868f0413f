"""Misuse of the operator API gets a clear error, and cannot corrupt later reads."""

import pytest

from tars_settings import PushError


def test_changing_a_result_does_not_change_the_snapshot(tars_fleet):
    tars_fleet.push("app", {"tags": ["a"]})
    tars_fleet.snapshot().values("app")["tags"].append("b")
    assert tars_fleet.values("app") == {"tags": ["a"]}


def test_a_rollback_takes_one_revision(tars_fleet):
    for rate in (1, 2):
        tars_fleet.push("app", {"rate": rate})
    with pytest.raises(PushError, match="not both"):
        tars_fleet.roll_back("app", 2, to=1)


@pytest.mark.parametrize("ttl", [600.0, -1])
def test_an_invalid_ttl_is_named(tars_fleet, ttl):
    with pytest.raises(PushError, match="invalid TTL"):
        tars_fleet.push("app", {"rate": 1}, for_s=ttl)
