"""Takeover: re-signing a writer's values, so that removing the writer changes no setting (PROTOCOL rule X1)."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import groupby
from operator import attrgetter
from typing import NamedTuple

from msgspec.structs import replace

from tars_settings.protocol.journal import Delta, Deltas, collect_deltas, encode_delta, is_future_delta
from tars_settings.protocol.merge import Assignment, effective, split_assignments
from tars_settings.protocol.names import KeySet, keys_above, service_of
from tars_settings.protocol.reasons import encode_field
from tars_settings.protocol.store import JournalStore
from tars_settings.protocol.trust import Writer
from tars_settings.protocol.writing.compaction import StoredDelta, without_keys
from tars_settings.protocol.writing.epochs import MAX_EPOCH_GAP, next_epoch


class Takeover(NamedTuple):
    """The deltas that `sign_journal` adopts from another writer."""

    deltas: Deltas
    complete_since: int
    """The epoch up to which the history is incomplete (W3)."""


NO_TAKEOVER = Takeover({}, 0)


def take_over(
    store: JournalStore, scope: str, writer: Writer, remaining: Writer, taker_id: str, now_unix_s: int = 0
) -> Takeover:
    """Return the deltas of *writer* that its *remaining* grants no longer authorize.

    The deltas keep their epochs, and so their place in the history. That is impossible if another delta shares an
    epoch, because writer ids break the tie, or if the epochs are far above all others (W1). In those cases the
    effective values are pushed again.
    """
    journals = [journal for journal in store.journals(scope) if journal.writer_id == writer.id]
    others = [journal for journal in store.journals(scope) if journal.writer_id != writer.id]
    all_texts = collect_deltas(journals)
    own = {text: delta for text, delta in all_texts.items() if delta and writer.may_set(scope, *delta.keys)}
    lost = {text: delta for text, delta in own.items() if not remaining.may_set(scope, *delta.keys)}
    unknown: Deltas = {}
    if not remaining.may_write_to(scope):
        unknown = {text: None for text, delta in all_texts.items() if delta is None and is_future_delta(text)}
    if not (lost or unknown):
        return NO_TAKEOVER
    assignments = store.assignments([scope], ended=())
    other_epochs = {assignment.epoch for assignment in assignments if assignment.writer_id != writer.id}
    other_epochs.update(delta.epoch for text, delta in own.items() if text not in lost)
    first_epoch = next_epoch(others, now_unix_s=now_unix_s, trust=store.trust.document)
    if all(delta.epoch not in other_epochs and delta.epoch < first_epoch + MAX_EPOCH_GAP for delta in lost.values()):
        lost, since = _without_dead_tombstones(lost, assignments)
        taken = [(text, replace(delta, signers=(*delta.signers, writer.name))) for text, delta in lost.items()]
        by_text = {encode_delta(delta, text): delta for text, delta in taken}
        return Takeover({**by_text, **unknown}, max(since, *(journal.complete_since for journal in journals)))
    pushes = _repush(assignments, writer.id, taker_id, store.secret_keys(service_of(scope)))
    again = [
        replace(delta, epoch=max(epoch, next_epoch(others, taker_id, delta.keys)))
        for epoch, delta in enumerate(pushes, first_epoch)
    ]
    by_text = {encode_delta(delta): delta for delta in again}
    return Takeover({**by_text, **unknown}, first_epoch + len(again) - 1)


def _without_dead_tombstones(
    deltas: Mapping[bytes, Delta], assignments: Iterable[Assignment]
) -> tuple[dict[bytes, Delta], int]:
    """Drop the tombstones whose dict any writer has since replaced, and the values that they had removed.

    Also returns the epoch up to which this leaves the history incomplete (W3).
    """
    replaced_at = {assignment.key: assignment.epoch for assignment in assignments if not assignment.for_s}
    removed_at: dict[str, int] = {}
    since = 0
    for delta in deltas.values():
        for key in delta.removed:
            epoch = max((replaced_at.get(upper, 0) for upper in keys_above(key)[1:]), default=0)
            if epoch > delta.epoch:
                removed_at[key], since = max(delta.epoch, removed_at.get(key, 0)), max(since, epoch)
    result = {}
    for text, delta in deltas.items():
        dead = {key for key in delta.keys if any(removed_at.get(upper, 0) >= delta.epoch for upper in keys_above(key))}
        kept = without_keys(StoredDelta(text, delta), dead) if dead else StoredDelta(text, delta)
        if kept.delta and (kept.delta.keys or not dead):
            result[kept.text] = kept.delta
    return result, since


def _repush(
    assignments: Sequence[Assignment], writer_id: str, taker_id: str, secret_keys: Iterable[str]
) -> Iterator[Delta]:
    """Yield, in order, a writer's effective pushes and all later pushes that repeating them would supersede."""
    again: list[Assignment] = []
    keys: set[str] = set()
    for assignment in effective(assignments):
        if assignment.writer_id == writer_id or not keys.isdisjoint(keys_above(assignment.key)):
            again.append(assignment)
            keys.add(assignment.key)
    for push, group in groupby(again, key=attrgetter("push")):
        changes = list(group)
        values, removed = split_assignments(changes)
        secret = KeySet(values).overlapping(secret_keys)
        first = changes[0]
        signers = first.writer, *first.signers
        if first.writer_id == taker_id:  # The taker is re-signing its own push.
            signers = signers[:-1]
        about = push.epoch, push.at, first.by, first.reason, values, removed, push.for_s
        rollback, rollout = encode_field(first.rollback), encode_field(first.rollout)
        yield Delta(*about, secret=secret, signers=signers, order=first.order, rollback=rollback, rollout=rollout)
