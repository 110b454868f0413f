"""Manifests: signed lists of the journals that exist (PROTOCOL rules L1 to L4).

An empty topic does not tell a new host whether nobody has pushed there, or the broker has lost the journal. Only the
workers of a service can restore its journals, but every peer restores the manifests. A reader that lacks a listed
journal therefore knows that its values are incomplete.

A manifest is evidence only: it changes no setting, and a journal that no manifest lists applies all the same.
"""

from collections.abc import Iterable

import msgspec
from msgspec import Struct

from tars_settings.protocol.crypto import Signer
from tars_settings.protocol.names import ALL
from tars_settings.protocol.signed_lines import VERSION, SignedLine, parse_json, sign_line
from tars_settings.protocol.trust import Writer


class _Body(Struct):
    journals: tuple[str, ...]


class Manifest(Struct, frozen=True):
    """A manifest whose signature was verified."""

    line: SignedLine
    journals: frozenset[str]
    """The journals' topics without the fleet's prefix, as `<scope>/<writer id>`."""

    @property
    def rank(self) -> tuple[int, str]:
        """Of one writer's manifests, peers keep the one with the highest rank (L2)."""
        return len(self.journals), self.line.id


def may_sign_manifest(writer: Writer) -> bool:
    """Return whether a writer may set all of `_all`. With less, it must not be able to keep others from starting."""
    return writer.may_set(ALL, "")


def parse_manifest(line: SignedLine, writer: Writer, fleet_id: str) -> Manifest | None:
    """Verify and parse a manifest of *writer*. Return None if it is invalid."""
    signed = line.signed_by([writer.key], "manifest", fleet_id)
    if signed is None or signed.version != VERSION:
        return None
    body = parse_json(signed.body, _Body)
    return None if body is None else Manifest(signed, frozenset(body.journals))


def sign_manifest(journals: Iterable[str], signer: Signer, fleet_id: str) -> SignedLine:
    """Return a manifest that lists *journals*."""
    return sign_line("manifest", fleet_id, msgspec.json.encode(_Body(tuple(sorted(journals)))), [signer])
