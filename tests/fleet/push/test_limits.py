"""Pushes, rollbacks and rollouts with arguments that cannot work."""

from typing import Any

import pytest

from tars_settings import PushError
from tars_settings.limits import MAX_REASON_LENGTH
from tars_settings.testing import InMemoryFleet


def test_a_push_with_invalid_options_publishes_nothing(tars_fleet: InMemoryFleet) -> None:
    longest = "x" * MAX_REASON_LENGTH
    cases: list[tuple[dict[str, Any], str]] = [
        ({"values": {}}, "nothing to change"),
        ({"for_s": -1}, "invalid TTL -1"),
        ({"for_s": 1.5}, "invalid TTL 1.5"),
        ({"reason": f"{longest}x"}, "the reason has"),
        ({"by": f"{longest}x"}, "the user name has"),
    ]
    for options, message in cases:
        with pytest.raises(PushError, match=message):
            tars_fleet.push("api", **{"values": {"rate": 2}, **options})
    with pytest.raises(PushError, match="canary must be a list of groups"):
        tars_fleet.check_rollout("api", {"rate": 2}, canary="berlin")
    with pytest.raises(PushError, match="nothing was pushed to api"):
        tars_fleet.roll_back("api")
    assert tars_fleet.push("api", {"rate": 2}, reason=longest, by=longest).epoch == 1


def test_a_rollback_needs_a_push_that_is_still_in_effect(tars_fleet: InMemoryFleet) -> None:
    for rate in (2, 3):
        tars_fleet.push("api", {"rate": rate})
    tars_fleet.push("api", {"burst": 2}, for_s=60)
    tars_fleet.advance(120)
    for options, message in [
        ({"epoch": 1}, "later pushes have replaced all values of revision 1"),
        ({"epoch": 3}, "revision 3 of api has already expired"),
        ({"epoch": 9}, "revision 9 of api does not exist"),
        ({"to": 9}, "revision 9 of api does not exist"),
        ({"epoch": 2, "to": 1}, "not both"),
    ]:
        with pytest.raises(PushError, match=message):
            tars_fleet.plan_rollback("api", **options)
