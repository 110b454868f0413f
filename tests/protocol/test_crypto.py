"""Fleet keys and their rotation (M2, T7, T8)."""

import pytest

from tars_settings.errors import ConfigurationError
from tars_settings.protocol.crypto import Cipher, FleetKey
from tests.simulator.fleet import CIPHER, FLEET_KEY, OPS, ROOT
from tests.simulator.world import TOPICS

NEW_KEY = FleetKey.create(ROOT.public_key, b"n" * 32)


def test_a_member_with_two_keys_reads_both_and_encrypts_with_the_first_that_is_not_retired() -> None:
    both = FleetKey.parse(f"{FLEET_KEY}, {NEW_KEY}")
    cipher, old = Cipher(both.with_last(FLEET_KEY.read_key_ids), TOPICS), CIPHER.encrypt(TOPICS.trust, b"")
    new = cipher.encrypt(TOPICS.trust, b"")
    assert CIPHER.decrypt(TOPICS.trust, new) is None
    found = [cipher.find_read_key(TOPICS.trust, payload) for payload in (old, new, b"x")]
    assert found == [*FLEET_KEY.read_key_ids, *NEW_KEY.read_key_ids, ""]


@pytest.mark.parametrize("other", [FLEET_KEY.for_service("stt"), FleetKey.create(OPS.public_key, b"n" * 32)])
def test_two_keys_must_have_the_same_service_and_root(other: FleetKey) -> None:
    with pytest.raises(ConfigurationError, match="different fleets or services"):
        FleetKey.parse(f"{FLEET_KEY},{other}")


def test_a_service_key_cannot_write_to_another_service() -> None:
    with pytest.raises(ConfigurationError, match="for stt only"):
        Cipher(FLEET_KEY.for_service("stt"), TOPICS).encrypt(TOPICS.status("tts", "pi"), b"")


def test_every_pinned_root_must_be_an_id() -> None:
    assert FLEET_KEY.with_later_roots(f"{'a' * 32}, {'b' * 32}").later_roots == ("a" * 32, "b" * 32)
    with pytest.raises(ConfigurationError, match="not the id of a root key"):
        FLEET_KEY.with_later_roots(f"{'a' * 32},b")


def test_the_repr_of_a_key_has_only_public_ids() -> None:
    assert (repr(ROOT), repr(FLEET_KEY)) == (f"<Signer {ROOT.key_id}>", f"<FleetKey of {ROOT.key_id} for _all>")
