"""Keys, encryption and signatures (PROTOCOL rules M1, M2, M3). The only module that imports PyNaCl."""

import base64
import binascii
import hmac
import re
import zlib
from collections.abc import Collection, Sequence
from functools import cached_property, lru_cache

from msgspec import Struct
from msgspec.structs import replace
from nacl.bindings import crypto_aead_chacha20poly1305_ietf_decrypt as _open
from nacl.bindings import crypto_aead_chacha20poly1305_ietf_encrypt as _seal
from nacl.bindings import crypto_box_keypair, crypto_box_seal, crypto_box_seal_open, crypto_hash_sha512
from nacl.exceptions import CryptoError
from nacl.signing import SigningKey, VerifyKey

from tars_settings.errors import ConfigurationError
from tars_settings.limits import MAX_CONTENT_BYTES
from tars_settings.protocol.names import ALL, Topics, is_name

NONCE_BYTES = 12
TAG_BYTES = 16


def short_hash(data: bytes) -> str:
    """Return the first 16 bytes of SHA-512 of *data* in hex: the id of a key or of a signed line."""
    return crypto_hash_sha512(data)[:16].hex()


@lru_cache(1024)
def derive_key(key: bytes, name: str) -> bytes:
    """Return a key for one purpose, from which neither *key* nor other derived keys can be computed (M2)."""
    return hmac.digest(key, name.encode(), "sha256")


def encrypt(key: bytes, topic: str, content: bytes, compression_level: int = -1) -> bytes:
    """Return the payload for *topic* (M1).

    The nonce is made of the content. So all peers make the same payload of it, and need no good random numbers.
    """
    compressed = zlib.compress(content, compression_level)
    nonce = hmac.digest(key, b"nonce " + topic.encode() + b" " + compressed, "sha256")[:NONCE_BYTES]
    return nonce + _seal(compressed, topic.encode(), nonce, key)


def sealed_size(content: bytes) -> int:
    """Return the size of the payload that `encrypt` makes of *content*."""
    return NONCE_BYTES + len(zlib.compress(content)) + TAG_BYTES


def decrypt(keys: Sequence[bytes], topic: str, payload: bytes) -> bytes | None:
    """Return the content of a payload, or None if no key decrypts it or if it is too large (M1)."""
    for key in keys:
        try:
            compressed = _open(payload[NONCE_BYTES:], topic.encode(), payload[:NONCE_BYTES], key)
            decompressor = zlib.decompressobj()
            content = decompressor.decompress(compressed, MAX_CONTENT_BYTES)
        except (CryptoError, ValueError, zlib.error):  # ValueError: shorter than an empty message.
            continue
        return content if decompressor.eof else None
    return None


class ReplyKey:
    """A new pair of keys, for answers that only this process can read. Other members of the fleet cannot."""

    def __init__(self) -> None:
        self._public_key, self._private_key = crypto_box_keypair()
        self.address = self._public_key.hex()

    def open(self, sealed: bytes) -> bytes:
        """Return the content of an answer, or an empty one if it is for somebody else."""
        try:
            return crypto_box_seal_open(sealed, self._public_key, self._private_key)
        except CryptoError:
            return b""


def seal(address: str, content: bytes) -> bytes:
    """Encrypt an answer for the owner of a mailbox."""
    return crypto_box_seal(content, bytes.fromhex(address))


class Signer:
    """A private Ed25519 key: of a writer, or the root key that signs trust documents."""

    def __init__(self, seed: bytes) -> None:
        self._key = SigningKey(seed)
        self.public_key = self._key.verify_key.encode().hex()
        self.key_id = key_id(self.public_key)

    @classmethod
    def parse(cls, text: str) -> "Signer":
        """Read the form that `str()` returns. Raises ConfigurationError for anything else."""
        label, _, encoded = text.strip().partition(":")
        seed = _from_base64(encoded) if label == "private" else b""
        if len(seed) != 32:
            raise ConfigurationError("not a private key: it begins with 'private:' and 43 characters follow")
        return cls(seed)

    def __str__(self) -> str:
        return "private:" + _to_base64(self._key.encode())

    def __repr__(self) -> str:
        return f"<Signer {self.key_id}>"

    def sign(self, purpose: str, fleet_id: str, body: bytes) -> str:
        """Return the signature of a journal's or trust document's body in hex (M3)."""
        return self._key.sign(_signed_bytes(purpose, fleet_id, self.key_id, body)).signature.hex()


def verify(public_key: str, purpose: str, fleet_id: str, body: bytes, signature: str) -> bool:
    """Return whether the owner of *public_key* signed *body* for this purpose and fleet (M3)."""
    try:
        message = _signed_bytes(purpose, fleet_id, key_id(public_key), body)
        VerifyKey(bytes.fromhex(public_key)).verify(message, bytes.fromhex(signature))
    except (CryptoError, ValueError):
        return False
    return len(signature) == 128  # `fromhex` skips blanks.


@lru_cache(1024)
def key_id(public_key: str) -> str:
    """Return the id of a public key: for a writer's key, the writer's id."""
    return short_hash(bytes.fromhex(public_key))


def _signed_bytes(purpose: str, fleet_id: str, signer_id: str, body: bytes) -> bytes:
    return f"tars2 {purpose} {fleet_id} {signer_id} ".encode() + body


class FleetKey(Struct, frozen=True):
    """The public key of the first root, and the keys that decrypt messages (M2). Each worker has one.

    The text form is `_all:<data>`, or `<service>:<data>` for a key that reads the messages of one service only. While
    the read key is replaced, the variable contains two keys, separated by a comma. The first one encrypts.
    """

    root: str
    """The first root's public key. Its id is the id of the fleet."""
    service: str
    read_keys: tuple[bytes, ...]
    """The first one encrypts. In a key for one service, each consists of the key of `_all` and that of the service."""
    later_roots: tuple[str, ...] = ()
    """The ids of later roots that this member knows. They have their own variable, which earlier releases ignore."""

    @classmethod
    def create(cls, root: str, read_key: bytes) -> "FleetKey":
        """Return the key of a whole fleet."""
        return cls(root, ALL, (read_key,))

    @classmethod
    def parse(cls, text: str) -> "FleetKey":
        """Read the form that `str()` returns. Raises ConfigurationError for anything else."""
        root, service = "", ""
        read_keys: list[bytes] = []
        for part in text.split(","):
            name, _, encoded = part.strip().partition(":")
            data = _from_base64(encoded)
            if not (name == ALL or is_name(name)) or len(data) != (64 if name == ALL else 96):
                raise ConfigurationError("not a fleet key: copy it again from `tars-settings keys worker _all`")
            if read_keys and (root, service) != (data[:32].hex(), name):
                raise ConfigurationError("the two fleet keys belong to different fleets or services")
            root, service = data[:32].hex(), name
            read_keys.append(data[32:])
        return cls(root, service, tuple(read_keys))

    def with_later_roots(self, text: str) -> "FleetKey":
        """Return the key with the ids of later roots from their variable. Raises ConfigurationError for other texts."""
        ids = tuple(part.strip() for part in text.split(","))
        if not all(re.fullmatch("[0-9a-f]{32}", root_id) for root_id in ids):
            raise ConfigurationError("not the id of a root key: copy it again from `tars-settings keys worker _all`")
        return replace(self, later_roots=ids)

    def __str__(self) -> str:
        return ",".join(f"{self.service}:{_to_base64(bytes.fromhex(self.root) + key)}" for key in self.read_keys)

    def __repr__(self) -> str:
        return f"<FleetKey of {self.fleet_id} for {self.service}>"

    @property
    def fleet_id(self) -> str:
        """The id of the first root key."""
        return key_id(self.root)

    def keys_for(self, service: str) -> tuple[bytes, ...]:
        """Return the encryption keys of a service, or of `_all`. The first one encrypts; all are tried to decrypt.

        Returns an empty tuple for a service that this key cannot read.
        """
        if self.service == ALL:
            return tuple(derive_key(key, service) for key in self.read_keys)
        if service == ALL:
            return tuple(key[:32] for key in self.read_keys)
        return tuple(key[32:] for key in self.read_keys) if service == self.service else ()

    @property
    def read_key_ids(self) -> tuple[str, ...]:
        """The ids of the read keys, which a fleet key for one service shares with the key of the whole fleet (T8)."""
        return tuple(map(short_hash, self.keys_for(ALL)))

    def with_last(self, read_key_ids: Collection[str]) -> "FleetKey":
        """Return the same key, but read keys with these ids come last, so that they do not encrypt (T8)."""
        keys = sorted(zip(self.read_key_ids, self.read_keys, strict=True), key=lambda pair: pair[0] in read_key_ids)
        return replace(self, read_keys=tuple(key for _, key in keys))

    def for_service(self, service: str) -> "FleetKey":
        """Return a key that reads the messages of one service, and nothing of other services."""
        pairs = zip(self.keys_for(ALL), self.keys_for(service), strict=True)
        return FleetKey(self.root, service, tuple(common + own for common, own in pairs), self.later_roots)


class Cipher:
    """Encrypts and decrypts the messages of a fleet, each with the key of its service."""

    def __init__(self, fleet_key: FleetKey, topics: Topics) -> None:
        self._fleet_key = fleet_key
        self._topics = topics

    def encrypt(self, topic: str, content: bytes) -> bytes:
        """Return the payload of a message. Raises ConfigurationError if the fleet key belongs to another service."""
        keys = self._fleet_key.keys_for(self._topics.service(topic))
        if not keys:
            raise ConfigurationError(f"the fleet key is for {self._fleet_key.service} only and cannot write to {topic}")
        return encrypt(keys[0], topic, content)

    def decrypt(self, topic: str, payload: bytes) -> bytes | None:
        """Return the content of a message, or None if it is garbage."""
        return decrypt(self._fleet_key.keys_for(self._topics.service(topic)), topic, payload)

    @cached_property
    def read_key_id(self) -> str:
        """The id of the read key that encrypts."""
        return self._fleet_key.read_key_ids[0]

    def find_read_key(self, topic: str, payload: bytes) -> str:
        """Return the id of the read key that a message is encrypted with, or an empty text if it is garbage."""
        keys = zip(self._fleet_key.read_key_ids, self._fleet_key.keys_for(self._topics.service(topic)), strict=False)
        return next((key_id for key_id, key in keys if decrypt([key], topic, payload) is not None), "")


def _to_base64(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def _from_base64(text: str) -> bytes:
    """Decode URL-safe or standard Base64, with optional padding. Return no bytes if the text is invalid."""
    standard = text.replace("-", "+").replace("_", "/")
    try:
        return base64.b64decode(standard + "=" * (-len(text) % 4), validate=True)
    except (binascii.Error, ValueError):
        return b""
