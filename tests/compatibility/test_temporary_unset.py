"""Version 0.5.0 keeps the objects around a value that a temporary unset hides (PROTOCOL rule S1)."""

import pytest

from tests.compatibility.released_fleet import ReleasedFleet
from tests.compatibility.temporary_unset_settings import StudioSettings
from tests.support.old_release import OldRelease


@pytest.mark.parametrize("old", ["0.5.0"], indirect=True)
def test_an_old_worker_keeps_the_entry_only_while_the_unset_lasts(old: OldRelease, fleet: ReleasedFleet) -> None:
    new_worker = fleet.workers.join("cellar", StudioSettings)
    with old.start_worker(StudioSettings, fleet.workers.environment("attic")) as old_worker:
        fleet.workers.wait_for("attic", "studio")
        fleet.ann.type("push", "studio", "mics.hall.gain=20")

        fleet.ann.type("unset", "studio", "mics.hall.gain", "--for", "10m")
        assert new_worker.current.model_dump() == {"mics": {}}
        assert old_worker.settings == {"mics": {"hall": {"gain": 10}}}

        fleet.ann.type("rollback", "studio")
        assert new_worker.current.model_dump() == old_worker.settings == {"mics": {"hall": {"gain": 20}}}
