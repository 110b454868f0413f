"""The change history of a scope."""

from bisect import bisect_left
from collections.abc import Iterable, Mapping, Sequence
from itertools import groupby
from operator import attrgetter
from typing import Any

from msgspec import UNSET, Struct
from msgspec.structs import replace

from tars_settings.protocol.journal import Journal
from tars_settings.protocol.journal_writer import REVISION_KEY
from tars_settings.protocol.merge import (
    Assignment,
    PushId,
    apply,
    find_assignments,
    look_up,
    split_assignments,
)
from tars_settings.protocol.reasons import is_canary, rolled_back_since
from tars_settings.protocol.store import JournalStore
from tars_settings.protocol.temporary import ends_at
from tars_settings.text import has_words, to_text

CANARY_MARGIN_S = 300
"""How much longer than the bake time a canary's values last, so they do not expire before the rollout completes."""


class PastPush(Struct, frozen=True, omit_defaults=True):
    """One push, as the history shows it."""

    scope: str
    epoch: int
    writer: str
    at: int
    by: str = ""
    reason: str = ""
    for_s: int = 0
    """After how many seconds the values end, or 0 if they have no end."""
    values: dict[str, Any] = {}
    unset: tuple[str, ...] = ()
    is_revoked: bool = False
    """Whether the push has no effect any more, because its writer was removed."""
    former: dict[str, Any] = {}
    """The values before the push, by key. A key without one had none in this scope."""
    secret: tuple[str, ...] = ()
    """The keys whose new or former value is secret."""
    signers: tuple[str, ...] = ()
    """The names of the keys that signed the push again, because the one before was removed. *writer* made it."""

    @property
    def is_rollback(self) -> bool:
        """Whether the push has taken back others."""
        return rolled_back_since(self.reason) is not None

    def contains(self, words: str) -> bool:
        """Return whether all words are in the scope, the changes, the author or the reason."""
        changes = [f"{key}={to_text(value)}" for part in (self.values, self.former) for key, value in part.items()]
        return has_words((self.scope, *changes, *self.unset, self.by, self.writer, self.reason), words)


def for_all_at(value: Assignment) -> int:
    """Return when all workers of the service get a value that a group tries, in seconds since 1970. Or else 0."""
    return ends_at(value) - CANARY_MARGIN_S if value.for_s and is_canary(value.reason, value.scope) else 0


class Changes(Struct, frozen=True):
    """The content of a push. The fields are arguments of `Fleet.push`."""

    values: Mapping[str, Any] = {}
    unset: Sequence[str] = ()
    reason: str = ""
    for_s: int = 0

    @property
    def keys(self) -> tuple[str, ...]:
        """All keys that the push changes."""
        return (*self.values, *self.unset)


def list_assignments(store: JournalStore, scope: str, past: Iterable[Journal] = ()) -> list[Assignment]:
    """Return the assignments of all known pushes to a scope, oldest first, expired ones included.

    *past* are journals that the store no longer has.
    """
    journals = [*store.journals(scope), *(journal for journal in past if journal.writer_id in store.trust.writers)]
    found = find_assignments(scope, journals, store.trust.writers, ())
    # Journals overlap, and compaction can leave a different part of a push in each.
    pushes: dict[PushId, dict[str, Assignment]] = {}
    for assignment in found:
        if assignment.key != REVISION_KEY:
            pushes.setdefault(assignment.push, {})[assignment.key] = assignment
    return [push[key] for push in pushes.values() for key in sorted(push)]


def rename(assignments: Iterable[Assignment], names: Mapping[str, str]) -> list[Assignment]:
    """Return assignments with other keys, given the new key for each old one."""
    return [replace(a, key=names[a.key]) if a.key in names else a for a in assignments]


def list_pushes(
    store: JournalStore, scope: str, past: Iterable[Journal] = (), names: Mapping[str, str] | None = None
) -> list[PastPush]:
    """Return the known pushes to one scope, the newest first. *past* are journals that the store does not have."""
    pushes, values = [], dict[str, Any]()
    for _, group in groupby(rename(list_assignments(store, scope, past), names or {}), key=attrgetter("push")):
        push = list(group)
        first = push[0]
        former = {a.key: value for a in push if (value := look_up(values, a.key)) is not UNSET}
        secret = tuple(assignment.key for assignment in push if assignment.is_secret)
        for assignment in push if not first.for_s else ():
            apply(values, assignment)
        about = first.scope, first.epoch, first.writer, first.at, first.by, first.reason, first.for_s
        pushes.append(PastPush(*about, *split_assignments(push), former=former, secret=secret, signers=first.signers))
    return pushes[::-1]


def is_complete_at(store: JournalStore, scope: str, past: Iterable[Journal], epoch: int) -> bool:
    """Return whether the journals contain every value that was in effect in a scope at an epoch."""
    archived = {journal.writer_id for journal in past if journal.complete_since <= epoch <= journal.last_epoch}
    return all(journal.complete_since <= epoch or journal.writer_id in archived for journal in store.journals(scope))


def find_gaps(store: JournalStore, scope: str, past: Iterable[Journal]) -> list[str]:
    """Return the numbers of pushes to a scope that are not known, and that its journals may have dropped."""
    journals = [*store.journals(scope), *past]
    dropped_until = max((journal.complete_since for journal in journals), default=0)
    deltas = [delta for journal in journals for delta in journal.deltas]
    known = sorted({0, *(delta.epoch for delta in deltas)})
    gaps = {}
    for delta in deltas:
        last = min(delta.after or delta.epoch, delta.epoch - 1)
        position = bisect_left(known, last)
        if last != known[position] and known[position - 1] < dropped_until:
            gaps[last] = last if delta.after else known[position - 1] + 1  # Numbers can be free between two pushes.
    names = (f"{first}" if first == last else f"{first} to {last}" for last, first in sorted(gaps.items()))
    return [f"{scope} {name}" for name in names]


def add_revoked(pushes: list[PastPush], all_pushes: Iterable[PastPush]) -> list[PastPush]:
    """Add the pushes of removed writers, except those that another writer's journal has taken over (X1)."""
    known = {(push.epoch, push.at, push.by) for push in pushes}
    revoked = (push for push in all_pushes if (push.epoch, push.at, push.by) not in known)
    return sorted([*pushes, *(replace(push, is_revoked=True) for push in revoked)], key=lambda push: -push.epoch)
