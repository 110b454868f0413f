"""Detection of dict entries that an operator before 0.4.0 has overwritten without seeing them (PROTOCOL rule K3)."""

from collections.abc import Iterable, Iterator

from msgspec import UNSET

from tars_settings.protocol.legacy.entries import may_predate_entries
from tars_settings.protocol.legacy.keys import is_entry
from tars_settings.protocol.merge import Assignment, effective, look_up, merge
from tars_settings.protocol.names import keys_above, overlap
from tars_settings.protocol.store import JournalStore

MAX_PROBLEMS = 5


def find_lost_entries(store: JournalStore) -> list[str]:
    """Return a message for each push by which an operator before 0.4.0 has replaced entries that it could not see."""
    return [message for scope in sorted(store.scopes) for message in _lost_entries(store, scope)][:MAX_PROBLEMS]


def _lost_entries(store: JournalStore, scope: str) -> Iterator[str]:
    journals = store.journals(scope)
    if not any(journal.has_entries for journal in journals):
        return
    pushes = {
        (journal.writer_id, delta.epoch): delta
        for journal in filter(may_predate_entries, journals)
        for delta in journal.deltas
    }
    permanent = [assignment for assignment in store.assignments([scope]) if not assignment.for_s] if pushes else []
    for blind in effective(permanent):
        if (delta := pushes.get((blind.writer_id, blind.epoch))) and isinstance(blind.value, dict):
            position = permanent.index(blind)
            settled = {*delta.keys, *(assignment.key for assignment in permanent[position + 1 :])} - {blind.key}
            lost = [key for key in _reverted(blind, permanent[:position]) if settled.isdisjoint(keys_above(key))]
            if lost:
                more = f" and {len(lost) - 1:,} more" if len(lost) > 1 else ""
                yield (
                    f"{blind.writer} runs an older version that cannot see {lost[0]}{more}, and has overwritten "
                    f"it with revision {blind.epoch} of {scope}: upgrade that operator, then push {lost[0]} again, or "
                    f"{blind.key} as a whole"
                )


def _reverted(blind: Assignment, earlier: Iterable[Assignment]) -> Iterator[str]:
    """Yield the entries to which a dict gives the value that they had for a reader that ignores entries."""
    below = [a for a in earlier if overlap(blind.key, a.key)]
    visible, after = merge(a for a in below if not is_entry(a.key)), merge([blind])
    for entry in (a for a in effective(below) if is_entry(a.key)):
        value = look_up(after, entry.key)
        if value != (UNSET if entry.is_unset else entry.value) and value in (UNSET, look_up(visible, entry.key)):
            yield entry.key
