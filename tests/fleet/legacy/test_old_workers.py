"""Workers before version 0.4.0 ignore dict entries whose names are not identifiers (PROTOCOL rules K1 and K2)."""

from tars_settings import Settings
from tars_settings.testing import InMemoryFleet
from tests.fleet.members import get_worker, report


class ApiSettings(Settings, service="api"):
    limits: dict[str, int] = {}
    quotas: dict[str, int] = {}


def test_an_online_worker_that_cannot_read_an_entry_has_a_problem(tars_fleet: InMemoryFleet) -> None:
    tars_fleet.push("api", {"limits": {"hall": 1}, "quotas": {"hall": 1}})
    tars_fleet.push("api", {"limits.living-room": 2, "quotas.attic": 2, "undefined.living-room": 2})
    tars_fleet.join(ApiSettings, instance="kitchen")
    status = get_worker(tars_fleet, "kitchen").status
    report(tars_fleet, "old", status, entries=False, release="0.3.0")
    report(tars_fleet, "offline", status, entries=False, release="0.3.0", state="offline")
    report(tars_fleet, "first-with-entries", status, release="0.4.0")
    assert {worker.process: tars_fleet.find_problems(worker) for worker in tars_fleet.workers()} == {
        "kitchen": [],
        "old": ["computes a different limits, because it runs version 0.3.0: upgrade it"],
        "offline": [],
        "first-with-entries": [],
    }
    result = tars_fleet.follow_push("api", 2)
    assert result
    assert [(it.worker, it.key) for it in result.refused] == [("api@old", "limits")]
