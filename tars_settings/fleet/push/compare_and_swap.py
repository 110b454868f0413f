"""Compare-and-swap: the check before a push, and the search for concurrent pushes after it (PROTOCOL rule W6)."""

from collections import defaultdict
from collections.abc import Collection, Iterable
from typing import NamedTuple

from msgspec import UNSET

from tars_settings.errors import ConflictError
from tars_settings.fleet.history.known_pushes import Journals
from tars_settings.fleet.history.past_pushes import list_assignments
from tars_settings.protocol.journal import Delta, Journal
from tars_settings.protocol.merge import Assignment, effective
from tars_settings.protocol.names import KeySet
from tars_settings.protocol.signed_lines import SignedLine
from tars_settings.protocol.store import JournalStore
from tars_settings.protocol.twins import Twins, is_part_of
from tars_settings.protocol.writing.scope_revision import parent_epoch, unseen_epochs
from tars_settings.text import author


class Rivals(NamedTuple):
    """How other pushes affect a published one. The fields have the meaning of those in `PushResult`."""

    replaced: tuple[Assignment, ...]
    overwritten: tuple[Assignment, ...]
    conflicts: tuple[str, ...]


NO_RIVALS = Rivals(replaced=(), overwritten=(), conflicts=())


def check_expected(pushes: Journals, scope: str, expect_epoch: int | None) -> None:
    """Raise ConflictError if *expect_epoch* is given and is not the revision of the scope."""
    if expect_epoch is None:
        return
    revision = pushes.last_epoch(scope)
    if revision == expect_epoch:
        return
    pushed_epochs = set[int]()
    for journal in pushes.store.journals(scope):
        pushed_epochs.update(delta.epoch for delta in journal.deltas)
    cause = ""
    if revision and revision not in pushed_epochs:
        cause = ", because it includes pushes that were concurrent or arrived late"
    raise ConflictError(
        f"the latest revision of {scope} is {revision}, not {expect_epoch}{cause}",
        f"Review the changes with `tars-settings history {scope}`",
        separator=". ",
    )


def check_not_outdated(pushes: Journals, scope: str, expect_epoch: int | None) -> None:
    """Like `check_expected`, but before the catch-up with the broker, which may yet bring a later *expect_epoch*.

    Call this before planning. The newer push may give the plan another reason to refuse, and a caller that retries
    after a conflict would not expect that error.
    """
    if expect_epoch is not None and expect_epoch < pushes.last_epoch(scope):
        check_expected(pushes, scope, expect_epoch)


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
    journals = store.journals(scope)
    if not is_conditional and _is_latest(push, writer_id, (*journals, *received)):
        # Usually no other push is as new as this one. Return early, because the caller holds a lock that publishing
        # needs, and the search below would hold it for longer.
        return NO_RIVALS

    # Two pushes can have the same writer and epoch, and `Twins` can only order those that it finds in a journal. The
    # store may have discarded the journal with our push, so wrap the push in a stand-in journal.
    received = [Journal(SignedLine("", b"", {}), writer_id, deltas_by_text={b"": push}), *received]
    own_position = (push.epoch, writer_id, Twins(journals, received).number(writer_id, push))
    earlier = []
    later = []
    for assignment in list_assignments(store, scope, received):
        position = (assignment.epoch, assignment.writer_id, assignment.twin)
        if position < own_position:
            earlier.append(assignment)
        elif position > own_position:
            later.append(assignment)

    known_identities = set(map(_identity, known))
    same_epoch = [assignment for assignment in (*earlier, *later) if assignment.epoch == push.epoch]
    concurrent = _unknown_among(same_epoch, known_identities)
    if not is_conditional:
        replaced = _find_replacing(push, later, unaware=())
        return Rivals(replaced=replaced, overwritten=(), conflicts=_writers(concurrent))

    # Besides the pushes at our own epoch, a compare-and-swap conflicts with two more kinds:
    # - `missed`: earlier pushes that we had not seen when we pushed.
    # - `unaware`: later pushes whose writers had not seen ours.
    missed = _unknown_among(effective(earlier), known_identities)
    unaware = _unknown_among(_made_without_seeing(push, later, (*journals, *received)), known_identities)
    return Rivals(
        replaced=_find_replacing(push, later, unaware=unaware),
        overwritten=_find_overwritten(push, missed),
        conflicts=_writers([*concurrent, *missed, *unaware]),
    )


def _unknown_among(assignments: Iterable[Assignment], known_identities: Collection[object]) -> list[Assignment]:
    return [assignment for assignment in assignments if _identity(assignment) not in known_identities]


def _made_without_seeing(push: Delta, later: Iterable[Assignment], journals: Iterable[Journal]) -> list[Assignment]:
    """Return the *later* assignments whose writers had not yet seen the epoch of *push*."""
    unaware_pushes = set()
    for journal in journals:
        for delta in journal.deltas:
            if parent_epoch(delta) < push.epoch:
                unaware_pushes.add((journal.writer_id, delta.epoch))
    return [assignment for assignment in later if (assignment.writer_id, assignment.epoch) in unaware_pushes]


def _find_replacing(
    push: Delta, later: Iterable[Assignment], *, unaware: Collection[Assignment]
) -> tuple[Assignment, ...]:
    """Return the *later* assignments that replace a whole value of a push.

    An assignment in *unaware* was made without seeing the push, so it counts even if it replaces only part of a value.
    """
    keys = KeySet(push.keys)
    replacing = []
    for assignment in later:
        replaces_whole_value = keys.has_below(assignment.key)
        if replaces_whole_value or (keys.overlaps(assignment.key) and assignment in unaware):
            replacing.append(assignment)
    return tuple(replacing)


def _find_overwritten(push: Delta, missed: Iterable[Assignment]) -> tuple[Assignment, ...]:
    """Return the assignments that a push has overwritten, among the earlier ones that its writer had *missed*."""
    keys = KeySet(push.keys)
    overwritten = []
    for assignment in missed:
        if not keys.overlaps(assignment.key):
            continue
        # A push with `expect_epoch`, recognized by its nonce, overwrites even an equal value: if two writers both
        # increment a counter from 1 to 2, one increment is lost.
        if push.nonce or not _is_same(assignment, push):
            overwritten.append(assignment)
    return tuple(overwritten)


def _is_latest(push: Delta, writer_id: str, journals: Iterable[Journal]) -> bool:
    """Return whether all other pushes in the journals have a lower epoch."""
    return all(
        delta.epoch < push.epoch or (journal.writer_id == writer_id and is_part_of(delta, push))
        for journal in journals
        for delta in journal.deltas
    )


def _identity(value: Assignment) -> tuple[object, ...]:
    """Return what identifies an assignment across reads.

    `twin` is left out, because that number can change when another push with the same writer and epoch arrives.
    """
    return value.epoch, value.writer_id, value.at, value.by, value.key, value.is_unset, repr(value.value)


def _writers(assignments: Collection[Assignment]) -> tuple[str, ...]:
    return tuple(dict.fromkeys(assignment.writer for assignment in assignments))


def _is_same(value: Assignment, push: Delta) -> bool:
    """Return whether a push sets or unsets a key exactly as *value* already does."""
    return value.key in push.keys and push.values.get(value.key, UNSET) == (UNSET if value.is_unset else value.value)
