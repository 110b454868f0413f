"""Operators before 0.5.0 ignore the final status of a worker that exits cleanly. Later ones read it."""

import json
import subprocess

import pytest

from tars_settings import Live
from tests.compatibility.released_fleet import ReleasedFleet
from tests.compatibility.releases import VERSIONS, releases_before, releases_since
from tests.compatibility.settings import SttSettings
from tests.support.old_release import OldRelease
from tests.support.runtimes import change_runtime
from tests.support.waiting import wait_until


@pytest.mark.parametrize("old", releases_before("0.5.0"), indirect=True)
def test_an_old_operator_sees_a_worker_that_exited_cleanly_as_offline(
    old: OldRelease, fleet: ReleasedFleet, new_worker: Live[SttSettings]
) -> None:
    change_runtime(new_worker, first_report_delay_s=3600)
    with old.start(fleet.ben, "push", "stt-worker", "language=en", "--json", stdout=subprocess.PIPE) as push:
        wait_until(lambda: new_worker.current.language == "en")
        new_worker.close()
        result = json.loads(push.communicate(timeout=30)[0].splitlines()[-1])
    assert (result["applied"], result["waiting"]) == ([], [])
    assert "stt-worker@cellar" in (*result["offline"], *result.get("left", ()))
    with old.start(fleet.ben, "status", "--json", stdout=subprocess.PIPE) as status:
        workers = json.loads(status.communicate(timeout=30)[0])["workers"]
    assert [w["state"] for w in workers if w["worker"] == "stt-worker@cellar"] == ["offline"]
    assert not any(worker.get("problems") for worker in workers)


@pytest.mark.parametrize("old", releases_since("0.5.0"), indirect=True)
def test_an_operator_since_0_5_0_sees_that_a_worker_applied_a_push_before_it_exited(
    old: OldRelease, fleet: ReleasedFleet, new_worker: Live[SttSettings]
) -> None:
    change_runtime(new_worker, first_report_delay_s=3600)
    with old.start(fleet.ben, "push", "stt-worker", "language=en", "--json", stdout=subprocess.PIPE) as push:
        wait_until(lambda: new_worker.current.language == "en")
        new_worker.close()
        result = json.loads(push.communicate(timeout=30)[0].splitlines()[-1])
    assert (result["applied"], result["left"]) == (["stt-worker@cellar"], [])


@pytest.mark.parametrize("old", VERSIONS, indirect=True)
def test_an_old_operator_reads_an_offline_status_that_names_schemas(old, fleet, new_worker):
    new_worker.close()
    wait_until(lambda: "stt-worker@cellar" in old.read(fleet.ben, "push", "stt-worker", "language=en")["offline"])
    for scope in ("stt-worker", "stt-worker@cellar"):
        assert old.type(fleet.ben, "get", scope, "language").split()[0] == "en"
        assert "vad_threshold" in old.type(fleet.ben, "list", scope)
    assert old.read(fleet.ben, "push", "stt-worker@cellar", "language=fr")["applied"] == []
    old.type(fleet.ben, "status")
