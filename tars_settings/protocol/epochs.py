"""Epochs: the revision numbers of pushes (PROTOCOL rule W1).

An epoch advances by the seconds elapsed since the previous push. The later of two pushes therefore wins even if its
writer never saw the earlier one, as after a power loss, a restore from an old backup or a network partition.
"""

from collections.abc import Collection

from tars_settings.limits import MAX_INTEGER
from tars_settings.protocol.journal import Journal
from tars_settings.protocol.names import ALL, KeySet, service_of
from tars_settings.protocol.store import JournalStore
from tars_settings.protocol.trust import TrustDocument

FREE_EPOCHS = 2**52
"""Up to this value, writers may choose epochs freely, for example from a microsecond timestamp."""
MAX_EPOCH_GAP = 2**20
"""An upper bound on the concurrent pushes to one scope."""
UNSEEN_PUSHES = 2
"""The epochs to skip if the broker had lost the scope: other writers may have pushed twice in the last second."""
MAX_STEP = 2**25
"""About a year in seconds. Without this cap, a few skewed clocks could exhaust the epochs that 0.1.0 can use."""
NEW_FLEET_S = 600
"""Until a fleet reaches this age, each scope starts with the epochs 1, 2 and 3."""


def last_epoch(journals: Collection[Journal]) -> int:
    """Return the highest epoch in a scope, or 0.

    Above 2^52, an epoch far beyond all lower ones is ignored, so that a malicious writer cannot exhaust the range.
    """
    epochs = {delta.epoch for journal in journals for delta in journal.deltas}
    epochs.update(epoch for journal in journals for epoch in journal.skipped_epochs)
    highest = 0
    for epoch in sorted(epochs):
        if epoch - max(highest, FREE_EPOCHS) > MAX_EPOCH_GAP:
            break
        highest = epoch
    return highest


def next_epoch(
    journals: Collection[Journal],
    writer_id: str = "",
    keys: Collection[str] = (),
    now_unix_s: int = 0,
    trust: TrustDocument | None = None,
) -> int:
    """Return the epoch for a new push: the highest epoch plus the seconds since the last push, at least 1.

    If this writer has set one of *keys* at an epoch that `last_epoch` ignores, the push reuses that epoch, and the
    order within the journal breaks the tie.
    """
    highest = last_epoch(journals)
    times = {delta.pushed_at for journal in journals for delta in journal.deltas}
    if not highest and trust:  # The scope may have received pushes that this peer has not seen.
        times = {trust.began_at + NEW_FLEET_S}
    last_unix_s = max((time for time in times if time <= now_unix_s), default=now_unix_s)
    own = [delta for journal in journals if journal.writer_id == writer_id for delta in journal.deltas]
    pushed = KeySet(keys)
    reused = [delta.epoch for delta in own if delta.epoch > highest and any(map(pushed.overlaps, delta.keys))]
    epoch = highest + min(max(1, now_unix_s - last_unix_s), MAX_STEP)
    # Cap the epoch, or `last_epoch` would ignore the new push too.
    return max([min(epoch, max(highest, FREE_EPOCHS) + MAX_EPOCH_GAP // 2), *reused])


def order_of(unix_s: int, order: int) -> int:
    """Return the sort key of a push across scopes, from its timestamp and its `order` field (W8)."""
    return order or 1000 * unix_s


def next_order(store: JournalStore, scope: str, unix_s: int) -> int:
    """Return the `order` that sorts a new push after all known pushes that can reach the same workers (W8)."""
    related = (o for o in store.scopes if o != scope and (ALL in (o, scope) or service_of(o) == service_of(scope)))
    deltas = (delta for other in related for journal in store.journals(other) for delta in journal.deltas)
    latest = max((order_of(delta.pushed_at, delta.order) for delta in deltas), default=-1)
    return min(latest + 1, MAX_INTEGER) if latest >= order_of(unix_s, 0) else 0
