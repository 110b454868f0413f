"""Operators before 0.7.0 ignore the `failed` field of a status, and still read the rest."""

import json
import subprocess

import pytest

from tests.compatibility.released_fleet import ReleasedFleet
from tests.compatibility.releases import releases_before
from tests.compatibility.settings import SttSettings
from tests.support.old_release import OldRelease
from tests.support.runtimes import SetRuntime


@pytest.mark.parametrize("old", releases_before("0.7.0"), indirect=True)
def test_an_old_operator_reads_the_status_of_a_worker_whose_callback_failed(
    old: OldRelease, fleet: ReleasedFleet, set_runtime: SetRuntime
) -> None:
    set_runtime(fleet.broker.url, callback_wait_s=60)
    worker = fleet.workers.join("cellar", SttSettings)
    worker.on_change(int)
    with old.start(fleet.ben, "push", "stt-worker", "language=en", "--json", stdout=subprocess.PIPE) as push:
        result = json.loads(push.communicate(timeout=30)[0].splitlines()[-1])
    assert worker.status.failed
    assert "stt-worker@cellar" in result["applied"]
