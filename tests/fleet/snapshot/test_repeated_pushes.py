"""An identical push is published again only if that can change something."""

import time

import pytest

from tars_settings import Refusal, Status
from tars_settings.protocol.journal import Delta
from tars_settings.testing import InMemoryFleet
from tests.fleet.members import colleague, owned_fleet, report, shifted_clock
from tests.support.operators import publish_deltas


@pytest.mark.parametrize(("ahead_s", "is_unchanged"), [(30, True), (3600, False)])
def test_a_push_from_a_fast_clock_is_repeated(tars_fleet: InMemoryFleet, ahead_s: int, is_unchanged: bool) -> None:
    with shifted_clock(ahead_s):
        tars_fleet.push("api", {"rate": 2})
    assert tars_fleet.push("api", {"rate": 2}).is_unchanged == is_unchanged


@pytest.mark.parametrize(("key", "is_unchanged"), [("rate", False), ("burst", True)])
def test_a_push_is_repeated_to_resolve_an_inversion_of_its_key(key: str, is_unchanged: bool) -> None:
    with owned_fleet() as owner:
        with colleague(owner, "bob") as bob:
            publish_deltas(bob, "api", Delta(1, int(time.time()), values={"rate": 3}))
        earlier = int(time.time()) - 3600
        publish_deltas(owner, "api", Delta(3, earlier, values={"rate": 2}))
        assert owner.snapshot().is_worth_repeating("api", Delta(3, earlier, values={key: 2})) != is_unchanged


def test_a_push_is_repeated_for_a_worker_that_rejects_or_has_assigned_its_value(tars_fleet: InMemoryFleet) -> None:
    for status, is_unchanged in [
        (Status("offline", refused=(Refusal("api", 9), Refusal("_all", 1)), assigned=("burst",)), True),
        (Status("offline", refused=(Refusal("api", 1),)), False),
        (Status("offline", assigned=("rate",)), False),
    ]:
        tars_fleet.push("api", {"rate": 2}, force=True)
        report(tars_fleet, "hall", status)
        assert tars_fleet.push("api", {"rate": 2}, force=True).is_unchanged == is_unchanged
