"""The trust document: the root-signed list of writers and their grants (PROTOCOL section 3)."""

from collections.abc import Collection, Iterable
from functools import cached_property
from typing import Annotated, NamedTuple

import msgspec
from msgspec import Meta, Raw, Struct
from msgspec.structs import replace

from tars_settings.limits import MAX_INTEGER
from tars_settings.protocol.crypto import key_id
from tars_settings.protocol.names import is_at_or_above, is_key, is_name, is_scope, service_of
from tars_settings.protocol.signed_lines import VERSION, SignedLine, encode_over, parse_json

PublicKey = Annotated[str, Meta(pattern=r"^[0-9a-f]{64}\Z")]
ALL_GRANTS = "*"
FREE_VERSIONS = 2**52
"""The highest plausible version of a trust document. Only an attacker with the root key would sign a higher one."""
MAX_LATER_LINES = 8
"""The maximum number of documents in a newer format that a peer relays."""


class Writer(Struct, frozen=True):
    """An operator who may sign pushes: a name, a public key, and the grants that say what the operator may set."""

    name: str
    key: PublicKey
    grants: tuple[str, ...]

    @property
    def id(self) -> str:
        """The writer's id, as used in its journal topics."""
        return key_id(self.key)

    def may_set(self, scope: str, *keys: str) -> bool:
        """Return whether the grants include all these keys in this scope (T5)."""
        return ALL_GRANTS in self.grants or all(self._has_grant(scope, key) for key in keys)

    def includes_grant(self, grant: str) -> bool:
        """Return whether the writer may set everything that a grant allows, as `api` includes `api@berlin.rate`."""
        scope, _, key = grant.partition(".")
        return self.may_set(scope, key)

    def _has_grant(self, scope: str, key: str) -> bool:
        return any(_includes(grant, scope, key) for grant in self.grants)

    def may_write_to(self, scope: str) -> bool:
        """Return whether the writer may set anything in this scope."""
        return ALL_GRANTS in self.grants or any(_grant_scope_includes(grant, scope) for grant in self.grants)


def is_grant(text: str) -> bool:
    """Return whether *text* is `*`, a scope, or a scope followed by `.` and a key."""
    scope, dot, key = text.partition(".")
    return text == ALL_GRANTS or (is_scope(scope) and (not dot or is_key(key)))


def _includes(grant: str, scope: str, key: str) -> bool:
    _, dot, granted_key = grant.partition(".")
    return _grant_scope_includes(grant, scope) and (not dot or is_at_or_above(granted_key, key))


def _grant_scope_includes(grant: str, scope: str) -> bool:
    return grant.partition(".")[0] in (scope, service_of(scope))


class TrustDocument(Struct, frozen=True):
    """One version of a fleet's list of writers."""

    version: Annotated[int, Meta(ge=1, le=MAX_INTEGER)]
    root: PublicKey
    writers: tuple[Writer, ...]
    at: int
    reason: str = ""
    removed: tuple[str, ...] = ()
    """The ids of all removed writers. Their keys are never listed again, as that would revive their journals (T6)."""
    old_read_keys: tuple[str, ...] = ()
    """The ids of all read keys that were rotated out. Members do not encrypt with them (T8)."""
    since: int = 0
    """The earliest known Unix timestamp of the fleet's existence, or 0 in the first document."""

    @property
    def began_at(self) -> int:
        """The fleet's creation time as a Unix timestamp, or else the earliest known time after it."""
        return self.since or self.at

    def writer(self, writer_id: str) -> Writer | None:
        """Return the writer with this id, or None if the document does not list it."""
        return next((writer for writer in self.writers if writer.id == writer_id), None)


class _VersionOnly(Struct):
    version: int


class _RawDocument(Struct):
    writers: tuple[Raw, ...]


def encode_document(document: TrustDocument, previous: bytes) -> bytes:
    """Encode a document as the successor of the *previous* one.

    Unknown fields are preserved, both in the document and in each writer.
    """
    raw_writers = {
        msgspec.json.decode(raw, type=Writer).key: bytes(raw)
        for raw in msgspec.json.decode(previous, type=_RawDocument).writers
    }
    writers = tuple(Raw(encode_over(writer, raw_writers.get(writer.key, b"{}"))) for writer in document.writers)
    return encode_over(_RawDocument(writers), encode_over(document, previous))


class Signed(NamedTuple):
    """A verified document and its line."""

    document: TrustDocument
    line: SignedLine


class Trust(Struct, frozen=True, dict=True):
    """A fleet's writers, and the chain of trust from the first root key to the current document."""

    first_root: PublicKey
    document: TrustDocument | None = None
    """The document in effect. Without one, no journal is valid (T1)."""
    newest_line: SignedLine | None = None
    """The signed line of `document`."""
    root_changes: tuple[SignedLine, ...] = ()
    """The lines of all documents that rotated the root key, in order."""
    root_since: int = 0
    """The version of the document that introduced the current root."""
    later_lines: tuple[SignedLine, ...] = ()
    """Newer documents from the current root, in a format that this version cannot read (M5)."""
    newest_with_old_keys: Signed | None = None
    """The latest document that lists rotated read keys. It is kept because a stored successor may omit them (T8)."""
    later_roots: tuple[str, ...] = ()
    """The pinned ids of the root keys that must follow the first one, in order (T7).

    Until all of those keys have followed, a rotation to any other root is ignored.
    """

    @property
    def fleet_id(self) -> str:
        """The id of the first root key."""
        return key_id(self.first_root)

    @property
    def version(self) -> int:
        """The version of the current document; 0 without one."""
        return self.document.version if self.document else 0

    @cached_property
    def writers(self) -> dict[str, Writer]:
        """The writers in the current document by id. There are none without a document (T1)."""
        return {writer.id: writer for writer in self.document.writers} if self.document else {}

    @property
    def root(self) -> str:
        """The root key that must sign the next document."""
        return self.document.root if self.document else self.first_root

    @property
    def old_read_keys(self) -> tuple[str, ...]:
        """The ids of all replaced read keys (T8)."""
        return self.newest_with_old_keys.document.old_read_keys if self.newest_with_old_keys else ()

    @property
    def root_ids(self) -> tuple[str, ...]:
        """The ids of all roots after the first one."""
        documents = (parse_json(line.body, TrustDocument) for line in self.root_changes)
        return tuple(key_id(document.root) for document in documents if document)

    @property
    def lines(self) -> tuple[SignedLine, ...]:
        """The lines to retain on the trust topic: every root rotation, and the latest document (T3, T8)."""
        lines = list(self.root_changes)
        if self.newest_with_old_keys and self.newest_with_old_keys.line not in lines:
            lines.append(self.newest_with_old_keys.line)
        if self.newest_line and self.newest_line not in lines:
            lines.append(self.newest_line)
        return (*lines, *self.later_lines)

    def with_lines(self, lines: Collection[SignedLine]) -> Trust:
        """Return the trust after merging these documents, in any order. Invalid ones are ignored (T2).

        A root rotation supersedes every document of the old root, even one with a higher version. Otherwise a fleet
        that was partitioned during the rotation would never converge.
        """
        trust = self._walk_chain(lines)
        return trust if len(trust.root_changes) >= len(self.later_roots) else self

    def _walk_chain(self, lines: Collection[SignedLine]) -> Trust:
        """Follow each root rotation in *lines*, then adopt the newest document of the last root."""
        candidates = self._find_successors(lines)
        rotations = [signed for signed in candidates if signed.document.root != self.root]
        if rotations:
            rotation = min(rotations, key=_sort_key)
            rotated = Trust(
                first_root=self.first_root,
                document=rotation.document,
                newest_line=rotation.line,
                root_changes=(*self.root_changes, rotation.line),
                root_since=rotation.document.version,
                later_roots=self.later_roots,
            )
            return rotated._walk_chain(lines)

        if self.document and self.newest_line:
            candidates.append(Signed(self.document, self.newest_line))
        if not candidates:
            return self
        newest = max(candidates, key=_sort_key)
        with_old_keys = [signed for signed in candidates if signed.document.old_read_keys]
        if self.newest_with_old_keys:
            with_old_keys.append(self.newest_with_old_keys)
        trust: Trust = replace(
            self,
            document=newest.document,
            newest_line=newest.line,
            newest_with_old_keys=max(with_old_keys, key=_sort_key, default=None),
        )
        return trust._with_later_lines(lines)

    def _find_successors(self, lines: Iterable[SignedLine]) -> list[Signed]:
        """Return the valid documents of the current root. If the next root is pinned, only rotations to it (T7)."""
        rotations = len(self.root_changes)
        pinned_root_id = self.later_roots[rotations] if rotations < len(self.later_roots) else None
        successors = []
        for line in lines:
            signed = self._verify(line) if line.version == VERSION else None
            if signed is None:
                continue
            if pinned_root_id is None or key_id(signed.document.root) == pinned_root_id:
                successors.append(signed)
        return successors

    def _with_later_lines(self, lines: Iterable[SignedLine]) -> Trust:
        """Keep newer documents in a format that this version cannot read, in order to relay them (M5)."""
        others = [writer.key for writer in self.document.writers] if self.document else []
        later_lines = list(self.later_lines)
        for line in lines:
            if line.version > VERSION:
                signed = line.signed_by([self.root], "trust", self.fleet_id, others)
                if signed:
                    later_lines.append(signed)
        newer: dict[tuple[int, str], SignedLine] = {}
        for line in later_lines:
            version = _document_version(line)
            if version > self.version:
                newer[version, line.id] = line
        newest = sorted(newer)[-MAX_LATER_LINES:]
        return replace(self, later_lines=tuple(newer[key] for key in newest))

    def _verify(self, line: SignedLine) -> Signed | None:
        """Return a line's document if both the current root and the root that it declares have signed it."""
        signed = line.signed_by([self.root], "trust", self.fleet_id)
        document = parse_json(signed.body, TrustDocument) if signed else None
        if document is None or document.version <= self.root_since or not _is_well_formed(document):
            return None
        if document.root == self.root:
            signed = line.signed_by([self.root], "trust", self.fleet_id, (writer.key for writer in document.writers))
        else:
            signed = line.signed_by([self.root, document.root], "trust", self.fleet_id)
        return Signed(document, signed) if signed else None


def _sort_key(signed: Signed) -> tuple[int, str, list[str]]:
    return signed.document.version, signed.line.id, sorted(signed.line.signatures)


def _document_version(line: SignedLine) -> int:
    """Return the version of a document in a newer format, or 0 if it has none."""
    parsed = parse_json(line.body, _VersionOnly)
    return parsed.version if parsed else 0


def _is_well_formed(document: TrustDocument) -> bool:
    names = {writer.name for writer in document.writers}
    ids = {writer.id for writer in document.writers}
    are_unique = len(names) == len(ids) == len(document.writers)
    return are_unique and all(map(is_name, names)) and ids.isdisjoint(document.removed)
