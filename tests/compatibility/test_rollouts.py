"""Old releases in a fleet whose deltas contain `rollout` and `rollback`."""

from unittest.mock import patch

from msgspec import Raw

from tars_settings.fleet.push import prepare
from tests.compatibility.released_fleet import ReleasedFleet
from tests.compatibility.test_mixed_fleet import each_release
from tests.support.old_release import OldRelease, OldWorker

MALFORMED = [b'"x"', b"1e999", b'{"id":7,"undo":-1}', b'{"id":"a","groups":[],"stage":3,"bake_s":1}']


@each_release
def test_old_releases_apply_the_fields_whatever_they_contain(
    old: OldRelease, fleet: ReleasedFleet, old_worker: OldWorker
) -> None:
    output = fleet.ann.type("push", "stt-worker", "language=en", "--canary", "attic", "--bake", "1s")
    assert old_worker.settings["language"] == "en", output
    reasons = [push["reason"] for push in old.read(fleet.ben, "history", "stt-worker@attic")]
    assert [reason.split()[:3] for reason in reasons] == [["take", "back", "push"], ["first", "try", "for"]]
    for gain, field in enumerate(MALFORMED, 3):
        with patch.object(prepare, "encode_field", lambda _, field=field: Raw(field)):
            fleet.ann.type("push", "stt-worker", f"audio.gain={gain}")
        latest = fleet.ben.read("history", "stt-worker")[0]
        assert old_worker.settings["audio"]["gain"] == latest["values"]["audio.gain"] == gain
        assert latest["rollback"] is latest["rollout"] is None
