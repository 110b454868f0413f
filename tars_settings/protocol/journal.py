"""Journals: the signed deltas of one writer in one scope (PROTOCOL section 4)."""

from collections.abc import Callable, Collection, Iterable, Mapping
from functools import cached_property
from operator import attrgetter
from typing import Annotated, Any

from msgspec import Meta, Raw, Struct, field
from msgspec.structs import replace

from tars_settings.limits import MAX_CONTENT_BYTES, MAX_INTEGER, MAX_JOURNALS, MAX_TOPIC_BYTES
from tars_settings.protocol.crypto import sealed_size
from tars_settings.protocol.lines import (
    MARK,
    VERSION,
    Line,
    encode_over,
    mark_lone_surrogates,
    parse_json,
    replace_marks,
)
from tars_settings.protocol.names import ENTRY, from_journal_key, is_entry, is_key, to_journal_key
from tars_settings.protocol.precedence import LastWriteIndex
from tars_settings.protocol.trust import Writer

Count = Annotated[int, Meta(ge=0, le=MAX_INTEGER)]
Epoch = Annotated[int, Meta(ge=1, le=MAX_INTEGER)]


class Delta(Struct, frozen=True, omit_defaults=True, dict=True):
    """The assignments of one push."""

    epoch: Epoch
    at: Count
    """Seconds since 1970 on the writer's clock."""
    by: str = ""
    reason: str = ""
    values: dict[str, Any] = field(name="set", default_factory=dict)
    removed: tuple[str, ...] = field(name="unset", default=())
    for_s: Count = 0
    """The number of seconds for which a temporary delta applies. 0 means that it is permanent."""
    time: Count = 0
    """When the push was made, if *at* does not say it (V2)."""
    secret: tuple[str, ...] = ()
    """All keys whose values in this scope are secret, changed or not, so that every operator's computer masks them."""
    signers: tuple[str, ...] = ()
    """The names of the writers who signed the push before this one took it over (X1), the first one first."""
    after: Count = 0
    """The epoch of the last push that the writer knew. 0 if that is the number before *epoch*."""
    order: Count = 0
    """The place among the pushes to other scopes, in milliseconds. 0 if the time of the push already gives it (W8)."""

    @cached_property
    def keys(self) -> tuple[str, ...]:
        """The keys of all assignments in alphabetical order, so `audio` is applied before `audio.gain`."""
        return tuple(sorted((*self.values, *self.removed)))


Deltas = Mapping[bytes, Delta | None]
"""Deltas by their JSON. None if this release cannot interpret a delta (J2)."""


class _Number(Struct):
    """What every release can read of a delta."""

    epoch: Epoch


class _LaterDelta(_Number):
    """The form in which a later release writes what earlier ones must not apply."""

    for_s: dict[str, Raw]


class JournalBody(Struct, frozen=True):
    """The signed part of a journal."""

    scope: str
    trust: Count
    complete_since: Count
    deltas: tuple[Raw, ...]


class Journal(Struct, frozen=True, dict=True):
    """A journal whose signature was verified."""

    line: Line
    writer_id: str
    trust_version: int = 0
    complete_since: int = 0
    deltas_by_text: Deltas = {}
    """All deltas in the order of the journal."""
    has_lone_surrogate: bool = False
    """Whether a text has half of a surrogate pair. The first release skips the whole journal."""

    @property
    def id(self) -> str:
        """The id of the journal's line."""
        return self.line.id

    @property
    def is_used(self) -> bool:
        """Whether this release knows what the journal means."""
        return self.line.version == VERSION

    @cached_property
    def deltas(self) -> tuple[Delta, ...]:
        """The deltas that have an effect."""
        if self.has_lone_surrogate:
            return tuple(delta for text, delta in self.deltas_by_text.items() if delta and MARK not in text)
        return self._parsed_deltas if self.is_used else ()

    @cached_property
    def _parsed_deltas(self) -> tuple[Delta, ...]:
        return tuple(filter(None, self.deltas_by_text.values()))

    @cached_property
    def skipped_epochs(self) -> tuple[int, ...]:
        """The epochs of the deltas that have no effect, because this release cannot interpret them."""
        if len(self.deltas) == len(self.deltas_by_text):
            return ()
        if not self.is_used:
            return (self.last_epoch,)
        return tuple(parse_epoch(text) for text, delta in self.deltas_by_text.items() if delta is None or MARK in text)

    @cached_property
    def changed_at(self) -> int:
        """When the last push was written, on the clock of its writer. 0 if the journal has none."""
        return max((delta.time or delta.at for delta in self.deltas), default=0)

    @cached_property
    def last_epoch(self) -> int:
        """The highest epoch in this journal; 0 if it has no delta."""
        return max((delta.epoch for delta in self._parsed_deltas), default=0)

    @cached_property
    def sealed_bytes(self) -> int:
        """The size of a message with this journal alone."""
        return sealed_size(self.line.text)

    def covers(self, other: "Journal") -> bool:
        """Return whether this journal replaces every assignment of the other one (J4)."""
        if self.line.version > other.line.version or self.has_lone_surrogate > other.has_lone_surrogate:
            return False  # Releases that read the other journal could not read this one.
        missing = other.deltas_by_text.keys() - self.deltas_by_text.keys()
        return all(self._replaces(other.deltas_by_text[text]) for text in missing)

    def _replaces(self, delta: Delta | None) -> bool:
        if delta is None:  # A later release may interpret it.
            return False
        if delta.epoch > self.last_epoch:
            return not delta.keys
        return all(self._replacements.is_replaced(key, delta.epoch, delta.for_s > 0) for key in delta.keys)

    @cached_property
    def _replacements(self) -> LastWriteIndex:
        """The highest epoch of each key."""
        replacements = LastWriteIndex(to_journal_key)
        for delta in sorted(self._parsed_deltas, key=attrgetter("epoch")):
            for key in delta.keys:
                replacements.add(key, delta.epoch, delta.for_s > 0)
        return replacements


def parse_journal(
    line: Line, scope: str, writer: Writer, fleet_id: str, older: Iterable[Journal] = (), others: Iterable[Writer] = ()
) -> Journal | None:
    """Return the journal in a line, or None if this writer did not sign it for this scope (J1).

    Deltas that the writer's *older* journals have are taken from there: that is faster. Signatures of *others* stay.
    """
    signed = line.signed_by([writer.key], "journal", fleet_id, (other.key for other in others))
    if signed is None:
        return None
    body, has_lone_surrogate = parse_json(signed.body, JournalBody), False
    if body is None:
        body, has_lone_surrogate = parse_json(mark_lone_surrogates(signed.body), JournalBody), True
    if body is None or body.scope != scope:
        return None
    known = {text: delta for journal in older for text, delta in journal.deltas_by_text.items()}
    deltas: dict[bytes, Delta | None] = {}
    for text in map(bytes, body.deltas):  # Of equal deltas, the last one counts (J3).
        deltas[text] = deltas.pop(text, None) or known.get(text) or parse_delta(text)
    return Journal(signed, writer.id, body.trust, body.complete_since, deltas, has_lone_surrogate)


def parse_epoch(text: bytes) -> int:
    """Return the epoch of a delta, also if this release cannot interpret the delta. It is 0 if there is none."""
    number = parse_json(text, _Number)
    return number.epoch if number else 0


def is_for_later_releases(text: bytes) -> bool:
    """Return whether a delta was written by a later release, which knows what it means."""
    return parse_json(text, _LaterDelta) is not None


def parse_delta(data: bytes | Raw) -> Delta | None:
    """Return a delta, or None if this release cannot interpret it (J2)."""
    delta = parse_json(data, Delta)
    if delta is None and MARK in (text := bytes(data)):  # It has no effect, but a later push can replace it.
        delta = parse_json(replace_marks(text), Delta)
    keys = delta.keys if delta else ()
    if delta is None or len(set(keys)) != len(keys) or not all(map(is_key, keys)):
        return None
    return _with_keys(delta, from_journal_key) if ENTRY.encode() in bytes(data) else delta


def encode_delta(delta: Delta, former: bytes = b"{}") -> bytes:
    """Return the JSON of a delta, with all fields of its *former* JSON that this release does not know."""
    has_entries = any(map(is_entry, (*delta.keys, *delta.secret)))
    return encode_over(_with_keys(delta, to_journal_key) if has_entries else delta, former)


def _with_keys(delta: Delta, change: Callable[[str], str]) -> Delta:
    values = {change(key): value for key, value in delta.values.items()}
    removed, secret = tuple(map(change, delta.removed)), tuple(map(change, delta.secret))
    return replace(delta, values=values, removed=removed, secret=secret)


def collect_deltas(journals: Iterable[Journal], *later: Deltas) -> dict[bytes, Delta | None]:
    """Return the deltas that one writer's journals have side by side, and later ones, in their order (J3)."""
    result: dict[bytes, Delta | None] = {}
    for deltas in (*(journal.deltas_by_text for journal in sorted(journals, key=attrgetter("id"))), *later):
        for text, delta in deltas.items():
            if MARK not in text:  # Earlier releases would skip the whole journal.
                result.pop(text, None)  # Of equal deltas, the last one counts.
                result[text] = delta
    return result


def drop_covered(journals: Iterable[Journal]) -> tuple[Journal, ...]:
    """Return the journals of one writer and scope that exist side by side (J4, J5). The order has no effect."""
    # Of equal lines, the one with the most signatures stays. Members can change a version, because it is not signed.
    by_signatures = sorted(journals, key=lambda journal: sorted(journal.line.signatures))
    candidates = {(journal.line.version, journal.id): journal for journal in by_signatures}.values()
    kept = [a for a in candidates if not any(_is_dropped_for(a, b) for b in candidates if b is not a)]
    kept.sort(key=lambda journal: (journal.last_epoch, journal.id))
    kept = kept[-MAX_JOURNALS:]
    while len(kept) > 1 and not _fit_on_topic(kept):
        del kept[0]
    return tuple(kept)


def _fit_on_topic(journals: Collection[Journal]) -> bool:
    """Return whether peers read a message with all these journals."""
    content_bytes = sum(len(journal.line.text) + 1 for journal in journals)
    return content_bytes <= MAX_CONTENT_BYTES and sum(journal.sealed_bytes for journal in journals) <= MAX_TOPIC_BYTES


def _is_dropped_for(journal: Journal, other: Journal) -> bool:
    return other.covers(journal) and (other.id > journal.id or not journal.covers(other))
