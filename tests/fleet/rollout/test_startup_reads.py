"""A rollout's first stage has no pre-flight validation, so it makes a query of its own for `startup_reads`."""

import pytest

from tars_settings.fleet.push import WorkerKey
from tars_settings.fleet.queries import PING_KEY
from tars_settings.fleet.rollout import RolloutResult
from tars_settings.protocol.query import Answer, Query
from tars_settings.testing import InMemoryFleet
from tests.support.runtimes import change_runtime
from tests.support.startup_reads import intercept_responses, record_queries, start_workers


@pytest.fixture(autouse=True)
def _workers(tars_fleet: InMemoryFleet) -> None:
    start_workers(tars_fleet, "office")


def test_the_first_progress_has_the_note_on_the_changed_settings(tars_fleet: InMemoryFleet) -> None:
    tars_fleet.push("app", {"db.pool": 2})
    progress: list[RolloutResult] = []
    values = {"rate": 2, "gain": 2, "db.pool": 2}
    result = tars_fleet.roll_out("app", values, canary=["office"], bake_s=0, on_progress=progress.append)
    assert progress[0].push.startup_reads == (WorkerKey("app@office", "rate", "audio.py:9"),)
    assert result.is_ok
    assert not any("startup" in warning for warning in result.warnings)


@pytest.mark.parametrize(("force", "asked"), [(False, ["app@kitchen"]), (True, [])])
def test_the_note_costs_one_query_unless_the_rollout_is_forced(
    tars_fleet: InMemoryFleet, monkeypatch: pytest.MonkeyPatch, force: bool, asked: list[str]
) -> None:
    queries = record_queries(monkeypatch)
    assert tars_fleet.roll_out("app", {"rate": 2}, canary=["kitchen", "office"], bake_s=0, force=force).is_ok
    # The others are the pre-flight validations, and the pings after each bake time.
    assert [query.to for query in queries if not query.values and query.keys != (PING_KEY,)] == asked


def test_a_canary_that_misses_the_query_aborts_nothing(
    tars_fleet: InMemoryFleet, monkeypatch: pytest.MonkeyPatch
) -> None:
    def lose_response(query: Query, answer: Answer) -> Answer | None:
        return None if query.keys == ("rate",) else answer

    intercept_responses(monkeypatch, lose_response)
    change_runtime(tars_fleet, query_timeout_s=0.0, preflight_timeout_s=30.0)
    progress: list[RolloutResult] = []
    result = tars_fleet.roll_out("app", {"rate": 2}, canary=["kitchen"], bake_s=0, on_progress=progress.append)
    assert progress[0].push.startup_reads == ()
    assert (result.is_ok, result.push.unvalidated) == (True, ())
    assert result.push.startup_reads == (WorkerKey("app@kitchen", "rate", "audio.py:9"),)
