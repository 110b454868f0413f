"""The writers that a host has seen."""

from tars_settings.fleet.history.known_members import Roster
from tars_settings.protocol.crypto import Cipher, FleetKey
from tars_settings.protocol.trust import TrustDocument, Writer
from tars_settings.storage.replica import Replica
from tests.fleet.members import new_signer
from tests.support.command_line import TOPICS


def test_an_added_writer_is_known_to_the_next_process(tmp_path):
    cipher = Cipher(FleetKey.create(new_signer().public_key, b"k" * 32), TOPICS)
    ben = Writer("ben", new_signer().public_key, ("*",))

    def load():
        roster = Roster(Replica(tmp_path / "state" / "record.db"), TOPICS.trust)
        roster.load(cipher, TrustDocument(1, ben.key, writers=(), at=0), workers=())
        return roster

    load().add_writer(ben)
    assert load().writers([ben.id]) == [ben]
