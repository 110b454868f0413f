"""Old versions read a message that ends with the stamp of a rebroadcast (P8)."""

from random import Random

from tars_settings.protocol.crypto import FleetKey
from tars_settings.protocol.events import Now
from tars_settings.protocol.gossip.bridge_rebroadcast import Rebroadcasts
from tars_settings.protocol.names import Topics
from tars_settings.protocol.store import JournalStore
from tests.compatibility.released_fleet import ReleasedFleet
from tests.compatibility.releases import each_release
from tests.support.old_release import OldRelease, OldWorker


@each_release
def test_old_workers_and_operators_skip_the_stamp(old: OldRelease, fleet: ReleasedFleet, old_worker: OldWorker) -> None:
    before, broker, topics = old_worker.settings, fleet.broker, Topics("system/config")
    store = JournalStore(FleetKey.parse(fleet.variables["TARS_SETTINGS_FLEET_KEY"]), topics, ["_all", "stt-worker"])
    store.load(broker.retained())
    stamped = list(filter(store.lines, (topics.trust, *store.journal_topics())))
    assert len(stamped) > 1
    for topic in stamped:
        broker.publish(topic, Rebroadcasts(Random(1)).create_payload(topic, store, Now(0, 1_800_000_000)))
    result = old.read(fleet.ben, "push", "stt-worker", "language=en")
    assert result["applied"] == ["stt-worker@attic"]
    assert old_worker.settings == before | {"language": "en"}
    assert b'"rebroadcast"' in store.cipher.decrypt(topics.trust, broker.retained()[topics.trust]), "it was repaired"
