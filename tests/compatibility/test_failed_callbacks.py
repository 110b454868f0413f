"""Older operators ignore the fields `failed` (before 0.7.0) and `failed_at_crash` (before 0.19.0) of a status."""

import json
import subprocess
from pathlib import Path

import pytest

from tests.compatibility.released_fleet import ReleasedFleet
from tests.compatibility.releases import releases_before
from tests.compatibility.settings import SttSettings
from tests.support.command_line import read_status
from tests.support.old_release import OldRelease
from tests.support.runtimes import SetRuntime
from tests.support.slow_loads import Stt, damage, swap_model
from tests.support.waiting import wait_until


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


@pytest.mark.usefixtures("slow_loads")
@pytest.mark.parametrize("old", ["0.17.0", "0.18.0"], indirect=True)
def test_an_old_apply_passes_once_the_value_of_a_crash_is_corrected(
    old: OldRelease, fleet: ReleasedFleet, set_runtime: SetRuntime, tmp_path: Path
) -> None:
    set_runtime(fleet.broker.url, callback_wait_s=60)
    worker = fleet.workers.join("board", Stt)
    fleet.ann.type("push", "stt", "model=cut")
    damage("cut")
    try:
        worker.on_change(swap_model, "model", immediate=True)
    except OSError:
        worker.close()
    wait_until(lambda: read_status(fleet.variables, fleet.broker, "stt", "board").failed_at_crash)
    file = tmp_path / "fleet.yaml"
    file.write_text("stt: {model: base}")
    old.type(fleet.ann, "apply", file)
    assert old.read(fleet.ann, "apply", file) == {"refused": []}
