"""The last release in a fleet whose deltas contain `nonce` and `merged`."""

from unittest.mock import patch

from msgspec.structs import replace

from tars_settings.fleet.push import publisher
from tars_settings.protocol.writing.scope_revision import place_after
from tests.compatibility.released_fleet import ReleasedFleet
from tests.support.old_release import OldRelease, OldWorker


def test_the_last_release_applies_and_continues_a_compare_and_swap(
    old: OldRelease, fleet: ReleasedFleet, old_worker: OldWorker
) -> None:
    before = fleet.ann.read("history", "stt-worker")
    with patch.object(publisher, "place_after", lambda *arguments: replace(place_after(*arguments), merged=(1,))):
        result = fleet.ann.read("push", "stt-worker", "language=en", "--expect-revision", before[0]["epoch"])
    assert (result["applied"], old_worker.settings["language"]) == (["stt-worker@attic"], "en")
    old.type(fleet.ann, "push", "stt-worker", "audio.gain=7", "--expect-revision", result["epoch"])
    assert (old_worker.settings["language"], old_worker.settings["audio"]["gain"]) == ("en", 7)
    history = fleet.ann.read("history", "stt-worker")
    assert [push["values"] for push in history[: -len(before)]] == [{"audio.gain": 7}, {"language": "en"}]
