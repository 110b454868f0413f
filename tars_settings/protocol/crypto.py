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
from tars_settings.tracebacks import without_locals

NONCE_BYTES = 12
TAG_BYTES = 16


def short_hash(data: bytes) -> str:
    """Return the id of a key or signed line: the first 16 bytes of its SHA-512 digest, in hex."""
    return crypto_hash_sha512(data)[:16].hex()


@lru_cache(1024)
def derive_key(key: bytes, name: str) -> bytes:
    """Derive a subkey for one purpose. It reveals neither *key* nor any other subkey (M2)."""
    return hmac.digest(key, name.encode(), "sha256")


def encrypt(key: bytes, topic: str, content: bytes, compression_level: int = -1) -> bytes:
    """Compress and encrypt *content* for *topic* (M1).

    Encryption is deterministic: the nonce is derived from the content, so all peers produce the same payload and none
    needs a secure random source.
    """
    compressed = zlib.compress(content, compression_level)
    nonce = hmac.digest(key, b"nonce " + topic.encode() + b" " + compressed, "sha256")[:NONCE_BYTES]
    return nonce + _seal(compressed, topic.encode(), nonce, key)


def sealed_size(content: bytes) -> int:
    """Return the size of *content* after compression and encryption."""
    return NONCE_BYTES + len(zlib.compress(content)) + TAG_BYTES


def decrypt(keys: Sequence[bytes], topic: str, payload: bytes, max_bytes: int = MAX_CONTENT_BYTES) -> bytes | None:
    """Return a payload's plaintext, or None if no key decrypts it or it exceeds the size limit (M1)."""
    for key in keys:
        try:
            compressed = _open(payload[NONCE_BYTES:], topic.encode(), payload[:NONCE_BYTES], key)
            decompressor = zlib.decompressobj()
            content = decompressor.decompress(compressed, max_bytes)
        # A payload that is too short to hold a nonce and a tag raises ValueError instead of CryptoError.
        except CryptoError, ValueError, zlib.error:
            continue
        return content if decompressor.eof else None
    return None


class ReplyKey:
    """An ephemeral key pair for query responses, which no other member of the fleet can decrypt."""

    def __init__(self) -> None:
        self._public_key, self._private_key = crypto_box_keypair()
        self.address = self._public_key.hex()

    def open(self, sealed: bytes) -> bytes:
        """Decrypt a response. Return empty bytes if it was sealed for another key."""
        try:
            return crypto_box_seal_open(sealed, self._public_key, self._private_key)
        except CryptoError:
            return b""


def seal(address: str, content: bytes) -> bytes:
    """Encrypt a response for the `ReplyKey` with this address."""
    return crypto_box_seal(content, bytes.fromhex(address))


class Signer:
    """An Ed25519 private key: a writer key, or the root key that signs trust documents."""

    def __init__(self, seed: bytes) -> None:
        self._key = SigningKey(seed)
        self.public_key = self._key.verify_key.encode().hex()
        self.key_id = key_id(self.public_key)

    @classmethod
    @without_locals
    def parse(cls, text: str) -> Signer:
        """Parse the format that `str()` returns. Raises ConfigurationError if the key is invalid."""
        label, _, encoded = text.strip().partition(":")
        seed = _from_base64(encoded) if label == "private" else b""
        if len(seed) != 32:
            raise ConfigurationError("not a private key: expected 'private:' followed by 43 characters")
        return cls(seed)

    def __str__(self) -> str:
        return "private:" + _to_base64(self._key.encode())

    def __repr__(self) -> str:
        return f"<Signer {self.key_id}>"

    def sign(self, purpose: str, fleet_id: str, body: bytes) -> str:
        """Return the hex signature of a message body (M3)."""
        return self._key.sign(_signed_bytes(purpose, fleet_id, self.key_id, body)).signature.hex()


def verify(public_key: str, purpose: str, fleet_id: str, body: bytes, signature: str) -> bool:
    """Return whether *signature* is valid for this key, purpose, fleet and body (M3)."""
    try:
        message = _signed_bytes(purpose, fleet_id, key_id(public_key), body)
        VerifyKey(bytes.fromhex(public_key)).verify(message, bytes.fromhex(signature))
    except CryptoError, ValueError:
        return False
    # `fromhex` ignores whitespace, so a signature with spaces would pass the check above. Allow only 128 hex digits.
    return len(signature) == 128


@lru_cache(1024)
def key_id(public_key: str) -> str:
    """Return the id of a public key. The id of a writer key is also the writer's id."""
    return short_hash(bytes.fromhex(public_key))


def _signed_bytes(purpose: str, fleet_id: str, signer_id: str, body: bytes) -> bytes:
    return f"tars2 {purpose} {fleet_id} {signer_id} ".encode() + body


class FleetKey(Struct, frozen=True):
    """The value of `TARS_SETTINGS_FLEET_KEY`: the original root public key, and the keys that decrypt messages (M2).

    The string format is `_all:<data>`, or `<service>:<data>` for a key restricted to one service. During a rotation,
    the environment variable holds two comma-separated keys, and the first is used for encryption.
    """

    root: str
    """The fleet's first root public key. Its id is the fleet id."""
    service: str
    read_keys: tuple[bytes, ...]
    """The decryption keys, of which the first also encrypts.

    If the fleet key is restricted to one service, each item is the subkey of `_all` followed by that of the service.
    """
    later_roots: tuple[str, ...] = ()
    """The ids of the root keys that must follow the first one, if the root key was rotated.

    They come from `TARS_SETTINGS_ROOT_ID`, a separate environment variable.
    """

    @classmethod
    def create(cls, root: str, read_key: bytes) -> FleetKey:
        """Return a key for all services of a fleet."""
        return cls(root, ALL, (read_key,))

    @classmethod
    @without_locals
    def parse(cls, text: str) -> FleetKey:
        """Parse the format that `str()` returns. Raises ConfigurationError if the key is invalid."""
        root, service = "", ""
        read_keys: list[bytes] = []
        for part in text.split(","):
            name, _, encoded = part.strip().partition(":")
            data = _from_base64(encoded)
            if not (name == ALL or is_name(name)) or len(data) != (64 if name == ALL else 96):
                raise ConfigurationError("not a fleet key", "copy it again from `tars-settings keys worker _all`")
            if read_keys and (root, service) != (data[:32].hex(), name):
                raise ConfigurationError("the two fleet keys belong to different fleets or services")
            root, service = data[:32].hex(), name
            read_keys.append(data[32:])
        return cls(root, service, tuple(read_keys))

    def with_later_roots(self, text: str) -> FleetKey:
        """Return a copy that pins these comma-separated root ids. Raises ConfigurationError if one is invalid."""
        ids = tuple(part.strip() for part in text.split(","))
        if not all(re.fullmatch("[0-9a-f]{32}", root_id) for root_id in ids):
            raise ConfigurationError("not the id of a root key", "copy it again from `tars-settings keys worker _all`")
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
        """Return the subkeys of a service or of `_all`. The first encrypts, and all are tried for decryption.

        Returns an empty tuple if this key has no access to the service.
        """
        if self.service == ALL:
            return tuple(derive_key(key, service) for key in self.read_keys)
        if service == ALL:
            return tuple(key[:32] for key in self.read_keys)
        return tuple(key[32:] for key in self.read_keys) if service == self.service else ()

    @property
    def read_key_ids(self) -> tuple[str, ...]:
        """The ids of the read keys. Restricting a fleet key to one service does not change these ids (T8)."""
        return tuple(map(short_hash, self.keys_for(ALL)))

    def with_last(self, read_key_ids: Collection[str]) -> FleetKey:
        """Return a copy with these read keys moved to the end, so that they are not used for encryption (T8)."""
        keys = sorted(zip(self.read_key_ids, self.read_keys, strict=True), key=lambda pair: pair[0] in read_key_ids)
        return replace(self, read_keys=tuple(key for _, key in keys))

    def for_service(self, service: str) -> FleetKey:
        """Return a key restricted to one service and `_all`."""
        pairs = zip(self.keys_for(ALL), self.keys_for(service), strict=True)
        return FleetKey(self.root, service, tuple(common + own for common, own in pairs), self.later_roots)


class Cipher:
    """Encrypts and decrypts a fleet's messages, choosing the subkey by the topic's service."""

    def __init__(self, fleet_key: FleetKey, topics: Topics) -> None:
        self._fleet_key = fleet_key
        self._topics = topics

    def encrypt(self, topic: str, content: bytes) -> bytes:
        """Encrypt a message. Raises ConfigurationError if the fleet key is restricted to another service."""
        keys = self._fleet_key.keys_for(self._topics.service(topic))
        if not keys:
            raise ConfigurationError(f"the fleet key is for {self._fleet_key.service} only and cannot write to {topic}")
        return encrypt(keys[0], topic, content)

    def decrypt(self, topic: str, payload: bytes) -> bytes | None:
        """Return a message's plaintext, or None if it cannot be decrypted."""
        return decrypt(self._fleet_key.keys_for(self._topics.service(topic)), topic, payload)

    @cached_property
    def read_key_id(self) -> str:
        """The id of the read key used for encryption."""
        return self._fleet_key.read_key_ids[0]

    def find_read_key(self, topic: str, payload: bytes) -> str:
        """Return the id of the read key that decrypts a message, or an empty string if none does."""
        keys = zip(self._fleet_key.read_key_ids, self._fleet_key.keys_for(self._topics.service(topic)), strict=False)
        return next((key_id for key_id, key in keys if decrypt([key], topic, payload) is not None), "")


def _to_base64(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def _from_base64(text: str) -> bytes:
    """Decode URL-safe or standard Base64, with optional padding. Return empty bytes for invalid input."""
    standard = text.replace("-", "+").replace("_", "/")
    try:
        return base64.b64decode(standard + "=" * (-len(text) % 4), validate=True)
    except binascii.Error, ValueError:
        return b""
