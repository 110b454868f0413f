"""The status messages of workers (PROTOCOL section 11).

Any member of the fleet can write these messages. They help people; nothing is signed or allowed because of them.
"""

import hashlib
from collections.abc import Collection
from typing import Annotated, Literal

import msgspec
from msgspec import Meta, Struct

from tars_settings.limits import MAX_SHADOWS, MAX_STATUS_ITEMS, MAX_STATUS_KEYS, MAX_STATUS_TEXT_LENGTH
from tars_settings.protocol.journal import Count
from tars_settings.protocol.lines import parse_json
from tars_settings.protocol.names import overlap

State = Literal["catching up", "ready", "degraded", "offline"]
Text = Annotated[str, Meta(max_length=MAX_STATUS_TEXT_LENGTH)]
Texts = Annotated[tuple[Text, ...], Meta(max_length=MAX_STATUS_ITEMS)]


class Refusal(Struct, frozen=True, omit_defaults=True):
    """A pushed value that a worker does not use, because its Settings class rejects it."""

    scope: Text
    epoch: Count
    key: Text = ""
    """Empty if the error names no key: then the worker leaves out the whole push."""
    message: Text = ""

    def covers(self, scope: str, epoch: int, key: str) -> bool:
        """Return whether this rejects a key of a push."""
        return (scope, epoch) == (self.scope, self.epoch) and (not self.key or overlap(self.key, key))


class Shadow(Struct, frozen=True):
    """A pushed value that is not in effect on a worker, because a stronger scope overrides it (H7)."""

    scope: Text
    key: Text
    by: Text
    """The stronger scope."""
    epoch: Count
    """The push to the stronger scope whose value is in effect."""


class Status(Struct, frozen=True, omit_defaults=True):
    """The status of one worker process."""

    state: State | Text
    """`catching up`, `ready`, `degraded` or `offline`. Later releases can have more states."""
    at: Count = 0
    """When the worker wrote this, on its own clock. 0 if the connection was lost, because nobody knows when."""
    trust: Count = 0
    """The version of the trust document in force."""
    journals: Annotated[tuple[Text, ...], Meta(max_length=MAX_STATUS_KEYS)] = ()
    """The ids of all journals that the worker uses. Workers with the same ids have the same fleet values (H2)."""
    refused: Annotated[tuple[Refusal, ...], Meta(max_length=MAX_STATUS_ITEMS)] = ()
    """Pushed values that the settings class rejects, with `scope`, `epoch`, `key` and `message`."""
    hidden: Annotated[tuple[Text, ...], Meta(max_length=MAX_STATUS_KEYS)] = ()
    """Keys whose fleet value is hidden by the worker's own environment."""
    problems: Texts = ()
    """One sentence for each problem."""
    schemas: Texts = ()
    """The hashes of the JSON Schemas of the worker's Settings classes."""
    release: Text = ""
    """The version of this library."""
    unknown: Annotated[tuple[Text, ...], Meta(max_length=MAX_STATUS_KEYS)] = ()
    """Pushed keys that none of the worker's Settings classes has."""
    read_keys: Texts = ()
    """The ids of the read keys that the worker has. Earlier releases do not report them."""
    groups: Texts = ()
    """The groups of the worker. Later ones override earlier ones."""
    restart: Annotated[tuple[Text, ...], Meta(max_length=MAX_STATUS_KEYS)] = ()
    """Keys whose new value the worker uses after a restart."""
    forged: Count = 0
    """How many messages were damaged or forged, rounded down to a power of two: a flood must cause few reports."""
    answers: bool = False
    """Whether the worker answers questions (section 13). Earlier releases do not."""
    run: Text = ""
    """A random text for each process (H3). Earlier releases do not report it."""
    entries: bool = False
    """Whether the worker reads entries with any name (K1). Earlier releases do not."""
    final: "Status | None" = None
    """The worker's status just before a clean exit (H6). Only in a message that announces such an exit."""
    shadowed: Annotated[tuple[Shadow, ...], Meta(max_length=MAX_SHADOWS)] | None = None
    """Pushed values that a stronger scope overrides. None if there are too many, and before version 0.5.0."""
    assigned: Annotated[tuple[Text, ...], Meta(max_length=MAX_STATUS_KEYS)] = ()
    """The keys in `hidden` that the application has overwritten by an assignment. A new push replaces such a value."""

    def uses(self, journal_ids: Collection[str]) -> bool:
        """Return whether the worker uses one of these journals."""
        return not set(self.journals).isdisjoint(journal_ids)


def encode_status(status: Status) -> bytes:
    """Return the content of a status message."""
    return msgspec.json.encode(status)


def parse_status(content: bytes) -> Status | None:
    """Return the status in a message, or None if it is not a valid one."""
    return parse_json(content, Status)


def hash_schema(content: bytes) -> str:
    """Return the last part of the topic of a schema. So nobody can replace it by another one."""
    return hashlib.sha256(content).hexdigest()[:16]


def shorten_texts(texts: Collection[str], limit: int = MAX_STATUS_ITEMS) -> tuple[str, ...]:
    """Return texts that fit into a status: the first ones, each with at most 300 characters."""
    return tuple(text[:MAX_STATUS_TEXT_LENGTH] for text in list(texts)[:limit])
