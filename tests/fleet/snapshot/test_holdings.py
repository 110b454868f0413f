"""How many workers of a canary group use the values of its stage."""

from typing import Any

from tars_settings import Refusal
from tars_settings.testing import InMemoryFleet
from tests.fleet.members import DAY_S, ApiSettings, get_worker, report
from tests.support.rollouts import abandon_rollout


def test_a_worker_counts_unless_something_keeps_it_from_a_value_of_the_stage(tars_fleet: InMemoryFleet) -> None:
    tars_fleet.join(ApiSettings, instance="kitchen", groups=["porto"])
    abandon_rollout(tars_fleet, "api", {"rate": 9}, ["porto"])
    status = get_worker(tars_fleet, "kitchen").status
    cases: list[tuple[dict[str, Any], int]] = [
        ({}, 2),
        ({"journals": ()}, 1),
        ({"unknown": ("rate",)}, 1),
        ({"hidden": ("rate",)}, 1),
        ({"refused": (Refusal("api@porto", 1),)}, 1),
        ({"refused": (Refusal("api", 1), Refusal("api@porto", 2))}, 2),
        ({"restart": ("burst",), "unknown": ("label",), "problems": ("full disk",)}, 2),
        ({"at": status.at + DAY_S}, 1),
    ]
    for changes, count in cases:
        report(tars_fleet, "hall", status, **changes)
        stage = tars_fleet.snapshot().rollouts("api")[0].stages[0]
        assert (stage.applied, stage.total) == (count, 2), changes
