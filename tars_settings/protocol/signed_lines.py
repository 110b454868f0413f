"""Signed lines: the envelope format of journals and trust documents (PROTOCOL rules M3, M4, M5)."""

import re
from collections.abc import Collection, Iterable

import msgspec
from msgspec import Raw, Struct

from tars_settings.limits import MAX_LINES, MAX_NESTING
from tars_settings.protocol.crypto import Signer, key_id, short_hash, verify

VERSION = 2

_TO_BRACES = bytes.maketrans(b"[]", b"{}")
_OTHERS = bytes(set(range(256)) - set(b'"[]{}'))

MARK = b"\xff"
"""The byte that replaces the backslash of a lone surrogate, such as the escape for half an emoji.

It never occurs in valid UTF-8. See `mark_lone_surrogates`.
"""
_ESCAPES = re.compile(rb"\\u[dD][89abAB]..\\u[dD][c-fC-F]..|(\\u[dD][89a-fA-F]..)|\\.")
"""Matches every JSON escape. The group captures lone surrogates."""


class _Envelope(Struct, omit_defaults=True):
    v: int
    sigs: dict[str, str]
    body: Raw


class SignedLine(Struct, frozen=True):
    """One signed line. Its body is parsed only after a signature was verified."""

    id: str
    """The hash of the body. Lines with the same id are equal (M4)."""
    body: bytes
    signatures: dict[str, str]
    version: int = VERSION
    """The format version. Lines in a newer format are relayed but not applied (M5)."""

    @property
    def text(self) -> bytes:
        """The line in its wire format."""
        return msgspec.json.encode(_Envelope(self.version, self.signatures, Raw(self.body)))

    def signed_by(
        self, public_keys: Collection[str], purpose: str, fleet_id: str, others: Iterable[str] = ()
    ) -> SignedLine | None:
        """Return the line with only verified signatures, or None unless all *public_keys* have signed it (M3).

        *others* are public keys whose signatures are optional, and are kept if they are valid. Any further signature
        is stripped, because anyone could have added it.
        """
        signatures = {}
        for public_key in public_keys:
            signer_id = key_id(public_key)
            signatures[signer_id] = self.signatures.get(signer_id, "")
            if not verify(public_key, purpose, fleet_id, self.body, signatures[signer_id]):
                return None
        if len(self.signatures) > len(signatures):
            for public_key in others:
                signature = self.signatures.get(key_id(public_key), "")
                if signature and verify(public_key, purpose, fleet_id, self.body, signature):
                    signatures[key_id(public_key)] = signature
        return SignedLine(self.id, self.body, signatures, self.version)

    def is_in(self, lines: Iterable[SignedLine]) -> bool:
        """Return whether one of these lines has the same version and body, and at least the same signatures."""
        return any(
            (line.id, line.version) == (self.id, self.version) and self.signatures.items() <= line.signatures.items()
            for line in lines
        )


def parse_lines(content: bytes) -> list[SignedLine]:
    """Parse the lines of a decrypted message, skipping malformed ones."""
    lines = (_parse_line(text) for text in content.split(b"\n", MAX_LINES)[:MAX_LINES])
    return [line for line in lines if line is not None]


def join_lines(lines: Iterable[SignedLine]) -> bytes:
    """Serialize lines into the plaintext of a message."""
    return b"\n".join(line.text for line in lines)


def sign_line(purpose: str, fleet_id: str, body: bytes, signers: Iterable[Signer]) -> SignedLine:
    """Return a new line signed by every signer."""
    signatures = {signer.key_id: signer.sign(purpose, fleet_id, body) for signer in signers}
    return SignedLine(short_hash(body), body, signatures)


def parse_json[T](data: bytes | Raw, content_type: type[T]) -> T | None:
    """Decode JSON as *content_type*. Return None if it is malformed or does not match the type."""
    try:
        return msgspec.json.decode(data, type=content_type)
    except msgspec.MsgspecError, ValueError, RecursionError:
        return None


def encode_over(content: Struct, previous: bytes) -> bytes:
    """Encode *content* as JSON, preserving the unknown fields of the *previous* JSON object.

    Readers do not check unknown fields for UTF-8. Invalid bytes in them become U+FFFD.
    """
    known = msgspec.json.decode(msgspec.json.encode(content), type=dict[str, Raw])
    names = content.__struct_encode_fields__
    fields = msgspec.json.decode(previous.decode(errors="replace"), type=dict[str, Raw]).items()
    kept = {name: known.get(name, value) for name, value in fields if name in known or name not in names}
    return msgspec.json.encode(kept | known)


def parse_with_source[T](data: bytes, content_type: type[T], name: str) -> tuple[T, bytes] | None:
    """Return the decoded JSON and the exact bytes of its `Raw` field *name*, or None if decoding fails."""
    marked = data
    content = parse_json(data, content_type)
    if content is None:
        marked = mark_lone_surrogates(data)
        content = parse_json(marked, content_type)
    if content is None:
        return None
    source = bytes(getattr(content, name))
    start = marked.index(source)
    return content, data[start : start + len(source)]


def mark_lone_surrogates(data: bytes) -> bytes:
    r"""Replace the backslash of each lone surrogate, such as `"\ud83d"`, with `MARK`. The length is unchanged.

    JavaScript emits lone surrogates when a string is truncated inside an emoji, and msgspec then rejects the whole
    document. With marks, it rejects only the affected `Raw` part, so only one push is skipped (J2).
    """
    return _ESCAPES.sub(lambda match: match[0].replace(b"\\", MARK) if match[1] else match[0], data)


def replace_marks(data: bytes) -> bytes:
    """Make the result of `mark_lone_surrogates` decodable, by replacing each lone surrogate with U+FFFD."""
    return re.sub(MARK + rb"u[dD][89a-fA-F]..", rb"\\ufffd", data)


def is_nested_too_deeply(text: bytes) -> bool:
    """Return whether a line's arrays and objects exceed `MAX_NESTING`. Readers skip such lines."""
    if b"\\" in text:
        text = text.replace(rb"\\", b"").replace(rb"\"", b"")
    quotes_and_braces = text.translate(_TO_BRACES, _OTHERS).replace(b'""', b"")
    # Drop every second part: those lie between quotes, and a brace inside a string is not nesting.
    braces = b"".join(quotes_and_braces.split(b'"')[::2])
    for _ in range(MAX_NESTING):
        if not braces:
            return False
        # Each round removes the innermost level. Braces that survive all rounds are nested too deeply.
        braces = braces.replace(b"{}", b"")
    return bool(braces)


def _parse_line(text: bytes) -> SignedLine | None:
    parsed = None if is_nested_too_deeply(text) else parse_with_source(text, _Envelope, "body")
    if parsed is None or parsed[0].v < VERSION:
        return None
    envelope, body = parsed
    return SignedLine(short_hash(body), body, envelope.sigs, envelope.v)
