"""Detection of dict entries that an operator before 0.4.0 has overwritten without seeing them (PROTOCOL rule K3)."""

from collections.abc import Iterable, Iterator

from msgspec import UNSET

from tars_settings.protocol.journal import Delta
from tars_settings.protocol.legacy.entries import may_predate_entries
from tars_settings.protocol.legacy.entry_encoding import is_entry
from tars_settings.protocol.merge import Assignment, effective, look_up, merge
from tars_settings.protocol.names import keys_above, overlap
from tars_settings.protocol.store import JournalStore

MAX_PROBLEMS = 5


def find_lost_entries(store: JournalStore) -> list[str]:
    """Return a message for each push by which an operator before 0.4.0 has replaced entries that it could not see."""
    messages: list[str] = []
    for scope in sorted(store.scopes):
        messages += _lost_entries(store, scope)
    return messages[:MAX_PROBLEMS]


def _lost_entries(store: JournalStore, scope: str) -> Iterator[str]:
    journals = store.journals(scope)
    if not any(journal.has_entries for journal in journals):
        return
    old_pushes = {}
    for journal in filter(may_predate_entries, journals):
        for delta in journal.deltas:
            old_pushes[journal.writer_id, delta.epoch] = delta
    if not old_pushes:
        return

    permanent = [assignment for assignment in store.assignments([scope]) if not assignment.for_s]
    for blind in effective(permanent):
        old_push = old_pushes.get((blind.writer_id, blind.epoch))
        if old_push is None or not isinstance(blind.value, dict):
            continue
        lost = _find_lost_keys(blind, old_push, permanent)
        if lost:
            yield _describe_loss(scope, blind, lost)


def _describe_loss(scope: str, blind: Assignment, lost: list[str]) -> str:
    more = f" and {len(lost) - 1:,} more" if len(lost) > 1 else ""
    return (
        f"{blind.writer} runs an older version that cannot see {lost[0]}{more}, and has overwritten "
        f"it with revision {blind.epoch} of {scope}: upgrade that operator, then push {lost[0]} again, or "
        f"{blind.key} as a whole"
    )


def _find_lost_keys(blind: Assignment, push: Delta, permanent: list[Assignment]) -> list[str]:
    """Return the entries that the dict *blind* has reverted, unless its own push or a later one has set them since."""
    position = permanent.index(blind)
    earlier = permanent[:position]
    later = permanent[position + 1 :]
    settled = {*push.keys, *(assignment.key for assignment in later)}
    settled.discard(blind.key)
    return [key for key in _reverted(blind, earlier) if settled.isdisjoint(keys_above(key))]


def _reverted(blind: Assignment, earlier: Iterable[Assignment]) -> Iterator[str]:
    """Yield the pushed entries that *blind*, a whole dict from an operator who cannot see entries, has undone.

    Suppose that `limits` was `{"a": 1}`, and then `limits.a=2` was pushed. The old operator still sees 1, so a dict
    that has `"a": 1`, or lacks `a`, undoes that entry. A dict with `"a": 3` changes it on purpose.
    """
    overlapping = [assignment for assignment in earlier if overlap(blind.key, assignment.key)]
    seen_by_writer = merge(assignment for assignment in overlapping if not is_entry(assignment.key))
    written = merge([blind])
    for entry in effective(overlapping):
        if not is_entry(entry.key):
            continue
        before = UNSET if entry.is_unset else entry.value
        after = look_up(written, entry.key)
        if after != before and after in (UNSET, look_up(seen_by_writer, entry.key)):
            yield entry.key
