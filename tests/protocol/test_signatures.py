"""Signatures, compared with PyNaCl's own classes."""

from nacl.signing import SigningKey

from tars_settings.protocol.crypto import Signer, key_id, verify

SEED = bytes(range(32))


def test_a_signature_is_plain_ed25519() -> None:
    signer, reference = Signer(SEED), SigningKey(SEED)
    signature = signer.sign("journal", "fleet", b"body")
    assert signer.public_key == reference.verify_key.encode().hex()
    assert signature == reference.sign(f"tars2 journal fleet {signer.key_id} body".encode()).signature.hex()
    assert verify(signer.public_key, "journal", "fleet", b"body", signature)
    assert not verify(signer.public_key, "journal", "fleet", b"other", signature)


def test_a_key_or_signature_with_the_wrong_length_is_invalid() -> None:
    signer = Signer(SEED)
    signature = signer.sign("journal", "fleet", b"body")
    for wrong in ("", signature[:-2], signature + "00"):
        assert not verify(signer.public_key, "journal", "fleet", b"body", wrong)
    for key in ("", signer.public_key[:-2], signer.public_key + "00"):
        signer.key_id = key_id(key)  # The signature covers the id.
        assert not verify(key, "journal", "fleet", b"body", signer.sign("journal", "fleet", b"body"))
