"""`Status.local` in a fleet with released versions."""

import json
import subprocess

import pytest

from tests.compatibility.released_fleet import ReleasedFleet
from tests.compatibility.releases import VERSIONS
from tests.compatibility.settings import SttSettings
from tests.support.old_release import OldRelease, OldWorker


@pytest.mark.parametrize("old", VERSIONS, indirect=True)
def test_an_old_operator_reads_a_status_with_local_settings(old: OldRelease, fleet: ReleasedFleet) -> None:
    fleet.workers.join("cellar", SttSettings, STT_LANGUAGE="de")
    assert fleet.ben.read("list", "stt-worker", "language")[0]["set_locally"] == 1
    with old.start(fleet.ben, "status", "--json", stdout=subprocess.PIPE) as status:
        workers = json.loads(status.communicate(timeout=60)[0])["workers"]
    assert [w["state"] for w in workers if w["worker"] == "stt-worker@cellar"] == ["ready"]


def test_an_old_worker_is_not_assumed_to_use_the_defaults(fleet: ReleasedFleet, old_worker: OldWorker) -> None:
    assert {s["unreported"] for s in fleet.ben.read("list", "stt-worker") if s["workers"]} == {1}
