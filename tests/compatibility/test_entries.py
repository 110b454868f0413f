"""Entries with any name, such as `quotas.living-room`, beside earlier releases. Before 0.4.0, dicts were atomic."""

from collections.abc import Iterator

import pytest

from tars_settings import Live
from tests.compatibility.released_fleet import FOLDERS, ReleasedFleet
from tests.compatibility.settings import ShopSettings
from tests.compatibility.test_mixed_fleet import each_release
from tests.support.old_release import OldRelease, OldWorker

each_release_before_entries = pytest.mark.parametrize(
    ("old", "fleet"), [(folder.name, folder) for folder in FOLDERS[:3]], indirect=True, ids=["0.1.0", "0.2.0", "0.3.0"]
)


@pytest.fixture
def new_worker(fleet: ReleasedFleet) -> Live[ShopSettings]:
    return fleet.workers.join("cellar", ShopSettings)


@pytest.fixture
def old_worker(old: OldRelease, fleet: ReleasedFleet, new_worker: Live[ShopSettings]) -> Iterator[OldWorker]:
    with old.start_worker(ShopSettings, fleet.workers.environment("attic")) as worker:
        fleet.workers.wait_for("attic", "shop")
        yield worker


@each_release
def test_workers_of_both_releases_have_equal_dicts(
    fleet: ReleasedFleet, old_worker: OldWorker, new_worker: Live[ShopSettings]
) -> None:
    for change, quotas in [
        (("push", "shop", "quotas.living-room=1"), {"living-room": 1}),
        (("push", "shop", "quotas.kitchen=2"), {"living-room": 1, "kitchen": 2}),
        (("push", "shop", "quotas.0x1a=3", "quotas.kitchen=4"), {"living-room": 1, "0x1a": 3, "kitchen": 4}),
        (("unset", "shop", "quotas.living-room"), {"0x1a": 3, "kitchen": 4}),
        (("rollback", "shop"), {"living-room": 1, "0x1a": 3, "kitchen": 4}),
    ]:
        fleet.ann.type(*change)
        assert new_worker.current.quotas == old_worker.settings["quotas"] == quotas


@each_release_before_entries
def test_default_entries_are_not_lost(
    fleet: ReleasedFleet, old_worker: OldWorker, new_worker: Live[ShopSettings]
) -> None:
    refusal = fleet.ann.type("push", "shop", "limits.living-room=1", exit_code=1)
    assert "shop@attic runs an older version, so limits can only be pushed as a whole" in refusal
    fleet.ann.type("push", "shop", 'limits={"staff":5}')
    fleet.ann.type("push", "shop", "limits.living-room=1")
    assert new_worker.current.limits == old_worker.settings["limits"] == {"staff": 5, "living-room": 1}


@each_release_before_entries
def test_earlier_operators_lose_no_entry(old: OldRelease, fleet: ReleasedFleet, new_worker: Live[ShopSettings]) -> None:
    fleet.ann.type("push", "shop", "quotas.living-room=1", "quotas.kitchen=2")
    old.type(fleet.ann, "push", "shop", 'quotas={"kitchen":3,"dining-room":4}')
    assert new_worker.current.quotas == {"living-room": 1, "kitchen": 3, "dining-room": 4}
    old.type(fleet.ann, "push", "shop", 'quotas={"living-room":5}')
    assert new_worker.current.quotas == {"living-room": 5}
    fleet.ann.type("push", "shop", "quotas.living-room=6")
    fleet.ann.type("push", "shop", 'quotas={"kitchen":7}')
    assert new_worker.current.quotas == {"kitchen": 7}


@each_release_before_entries
def test_an_earlier_worker_without_an_entry_is_named(
    old: OldRelease, fleet: ReleasedFleet, new_worker: Live[ShopSettings]
) -> None:
    """It joins after the push, so nobody knew its release."""
    fleet.ann.type("push", "shop", "quotas.living-room=1")
    with old.start_worker(ShopSettings, fleet.workers.environment("attic")) as old_worker:
        fleet.workers.wait_for("attic", "shop")
        assert old_worker.settings["quotas"] == {}
        fleet.ann.type("push", "shop", "quotas.kitchen=2")
        fleet.ann.type("push", "shop", "quotas.living-room=3")
        assert new_worker.current.quotas == old_worker.settings["quotas"] == {"living-room": 3, "kitchen": 2}
