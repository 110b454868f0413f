"""Compare-and-swap: the check before a push, and the search for concurrent pushes after it (PROTOCOL rule W6)."""

from collections import defaultdict
from collections.abc import Collection, Iterable
from typing import NamedTuple

from msgspec import UNSET

from tars_settings.errors import ConflictError
from tars_settings.fleet.history.journals import Journals
from tars_settings.fleet.history.log import list_assignments
from tars_settings.protocol.journal import Delta, Journal
from tars_settings.protocol.lines import SignedLine
from tars_settings.protocol.merge import Assignment, effective
from tars_settings.protocol.names import KeySet
from tars_settings.protocol.store import JournalStore
from tars_settings.protocol.twins import Twins, is_part_of
from tars_settings.protocol.writing.revisions import parent_epoch, unseen_epochs
from tars_settings.text import author


class Rivals(NamedTuple):
    """How other pushes affect a published one. The fields have the meaning of those in `PushResult`."""

    replaced: tuple[Assignment, ...]
    overwritten: tuple[Assignment, ...]
    conflicts: tuple[str, ...]


def check_expected(pushes: Journals, scope: str, expect_epoch: int | None) -> None:
    """Raise ConflictError if *expect_epoch* is given and is not the revision of the scope."""
    if expect_epoch is not None and expect_epoch != (last := pushes.last_epoch(scope)):
        is_late = all(delta.epoch != last for journal in pushes.store.journals(scope) for delta in journal.deltas)
        cause = ", because it includes pushes that were concurrent or arrived late" if last and is_late else ""
        raise ConflictError(
            f"the latest revision of {scope} is {last}, not {expect_epoch}{cause}",
            f"Review the changes with `tars-settings history {scope}`",
            separator=". ",
        )


def check_seen(pushes: Journals, scope: str, push: Delta, seen_epoch: int | None) -> None:
    """Raise ConflictError if a push would change a value that a reader of *seen_epoch* may not have seen."""
    if seen_epoch is None:
        return
    keys, unseen = KeySet(push.keys), unseen_epochs(pushes.store.journals(scope), seen_epoch)
    changes = defaultdict[str, list[str]](list)
    for value in effective(pushes.assignments([scope])):
        if value.epoch in unseen and keys.overlaps(value.key) and not _is_same(value, push):
            changes[author(value)].append(value.key)
    if changes:
        names = " and ".join(f"{name} has changed {', '.join(changed)}" for name, changed in changes.items())
        raise ConflictError(f"{names} of {scope} since you loaded it. Nothing was pushed")


def find_rivals(
    store: JournalStore,
    scope: str,
    writer_id: str,
    push: Delta,
    received: Collection[Journal] = (),
    known: Collection[Assignment] = (),
    *,
    is_conditional: bool = False,
) -> Rivals:
    """Return the pushes that supersede a published one, or that were concurrent with it.

    Args:
        store: The current journals.
        scope: The scope of the push.
        writer_id: The writer of the push.
        push: The published delta.
        received: The journals that the writer's topic has carried since *known* was read. The store
            discards a journal that another one covers (J4), and with it the only trace of a concurrent push.
        known: The assignments that the writer knew when it chose the epoch.
        is_conditional: Whether the push is a compare-and-swap, which must not supersede a value that it did not know.
    """
    journals, keys = store.journals(scope), KeySet(push.keys)
    if not is_conditional and _is_latest(push, writer_id, (*journals, *received)):
        return Rivals((), (), ())  # The usual case. The caller holds a lock that publishing needs.
    # The push needs a place in the order even if the store has already discarded it.
    received = [Journal(SignedLine("", b"", {}), writer_id, deltas_by_text={b"": push}), *received]
    own = push.epoch, writer_id, Twins(journals, received).number(writer_id, push)
    assignments = list_assignments(store, scope, received)
    earlier = [a for a in assignments if (a.epoch, a.writer_id, a.twin) < own]
    later = [a for a in assignments if (a.epoch, a.writer_id, a.twin) > own]
    seen = set(map(_identity, known))
    concurrent = [a for a in (*earlier, *later) if a.epoch == push.epoch and _identity(a) not in seen]
    if not is_conditional:
        return Rivals(tuple(a for a in later if keys.has_below(a.key)), (), _writers(concurrent))
    unaware = {
        (journal.writer_id, delta.epoch)
        for journal in (*journals, *received)
        for delta in journal.deltas
        if parent_epoch(delta) < push.epoch
    }
    above = [a for a in later if (a.writer_id, a.epoch) in unaware and _identity(a) not in seen]
    below = [a for a in effective(earlier) if _identity(a) not in seen]
    return Rivals(
        tuple(a for a in later if keys.has_below(a.key) or (keys.overlaps(a.key) and a in above)),
        # With a nonce, an equal value is a conflict too: both writers may have incremented a counter.
        tuple(a for a in below if keys.overlaps(a.key) and (push.nonce or not _is_same(a, push))),
        _writers([*concurrent, *below, *above]),
    )


def _is_latest(push: Delta, writer_id: str, journals: Iterable[Journal]) -> bool:
    """Return whether all other pushes in the journals have a lower epoch."""
    return all(
        delta.epoch < push.epoch or (journal.writer_id == writer_id and is_part_of(delta, push))
        for journal in journals
        for delta in journal.deltas
    )


def _identity(value: Assignment) -> tuple[object, ...]:
    """Return what identifies an assignment across reads. Its `twin` changes when a twin arrives."""
    return value.epoch, value.writer_id, value.at, value.by, value.key, value.is_unset, repr(value.value)


def _writers(assignments: Collection[Assignment]) -> tuple[str, ...]:
    return tuple(dict.fromkeys(assignment.writer for assignment in assignments))


def _is_same(value: Assignment, push: Delta) -> bool:
    """Return whether a push sets or unsets a key exactly as *value* already does."""
    return value.key in push.keys and push.values.get(value.key, UNSET) == (UNSET if value.is_unset else value.value)
