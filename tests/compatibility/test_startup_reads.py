"""Releases before 0.16.0 neither send nor expect `startup_reads` in a response."""

import pytest

from tests.compatibility.released_fleet import ReleasedFleet
from tests.compatibility.releases import on_releases
from tests.support.old_release import OldRelease, OldWorker
from tests.support.runtimes import SetRuntime
from tests.support.startup_reads import NOTE, skip_bake_times, start_worker_on_broker

pytestmark = on_releases(["0.15.0"])


def test_an_old_operator_accepts_a_response_with_startup_reads(
    old: OldRelease, fleet: ReleasedFleet, set_runtime: SetRuntime
) -> None:
    start_worker_on_broker(fleet.workers, fleet.broker.url, set_runtime)
    result = old.read(fleet.ann, "push", "app", "rate=2", "--strict")
    assert (result["applied"], result["unvalidated"]) == (["app@kitchen"], [])
    (used,) = old.read(fleet.ann, "explain", "app@kitchen", "rate")["in_use"]
    assert used["value"] == 2
    assert NOTE in fleet.ann.type("push", "app", "rate=3"), "the worker must have sent the field"


def test_an_old_worker_responds_without_a_note(
    fleet: ReleasedFleet, old_worker: OldWorker, monkeypatch: pytest.MonkeyPatch
) -> None:
    skip_bake_times(monkeypatch)
    pushed = fleet.ann.read("push", "stt-worker", "language=en", "--strict")
    promoted = fleet.ann.read("push", "stt-worker", "language=fr", "--canary", "attic")
    explained = fleet.ann.read("explain", "stt-worker@attic", "language")
    assert pushed["unvalidated"] == promoted["unvalidated"] == []
    assert [used["value"] for used in explained["in_use"]] == [old_worker.settings["language"]] == ["fr"]
    assert "startup_reads" not in pushed | promoted | explained
