"""The number of a push (PROTOCOL rule W1).

A number counts seconds: it is as much higher than that of an earlier push as the time between them. So the later of
two pushes has the higher number, also if its operator does not know the other one: after a power cut, with an old
backup, or while two sites are cut off from each other.
"""

from collections.abc import Collection

from tars_settings.limits import MAX_INTEGER
from tars_settings.protocol.journal import Journal
from tars_settings.protocol.names import ALL, KeySet, service_of
from tars_settings.protocol.store import JournalStore
from tars_settings.protocol.trust import TrustDocument

FREE_EPOCHS = 2**52
"""Up to here, writers may number their pushes as they like, for example by the time in microseconds."""
MAX_EPOCH_GAP = 2**20
"""More pushes than a scope ever gets at one moment."""
UNSEEN_PUSHES = 2
"""What a push skips if the broker had lost the scope: others may have pushed twice in the last second."""
MAX_STEP = 2**25
"""About a year in seconds. Otherwise a few wrong clocks could use up the numbers of operators with 0.1.0."""
NEW_FLEET_S = 600
"""In a fleet that is not older, each scope begins with the numbers 1, 2 and 3."""


def last_epoch(journals: Collection[Journal]) -> int:
    """Return the highest epoch in a scope, or 0.

    A hostile writer cannot use up all epochs: above 2^52, one that is far above all lower ones is ignored.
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
    """Return the epoch of a new push: the highest one, and the seconds since the last push, but at least 1.

    If the given writer has set one of these *keys* with an epoch that `last_epoch` ignores, the push gets it too: then
    their order decides.
    """
    highest = last_epoch(journals)
    times = {delta.time or delta.at for journal in journals for delta in journal.deltas}
    if not highest and trust:  # Others may have pushed to the scope since then.
        times = {trust.began_at + NEW_FLEET_S}
    last_unix_s = max((time for time in times if time <= now_unix_s), default=now_unix_s)
    own = [delta for journal in journals if journal.writer_id == writer_id for delta in journal.deltas]
    pushed = KeySet(keys)
    reused = [delta.epoch for delta in own if delta.epoch > highest and any(map(pushed.overlaps, delta.keys))]
    epoch = highest + min(max(1, now_unix_s - last_unix_s), MAX_STEP)
    # `last_epoch` must not ignore the new push too.
    return max([min(epoch, max(highest, FREE_EPOCHS) + MAX_EPOCH_GAP // 2), *reused])


def order_of(unix_s: int, order: int) -> int:
    """Return the place of a push among those to other scopes, from its time and its `order` field (W8)."""
    return order or 1000 * unix_s


def next_order(store: JournalStore, scope: str, unix_s: int) -> int:
    """Return the `order` that places a new push after all known ones that can reach the same workers (W8)."""
    related = (o for o in store.scopes if o != scope and (ALL in (o, scope) or service_of(o) == service_of(scope)))
    deltas = (delta for other in related for journal in store.journals(other) for delta in journal.deltas)
    latest = max((order_of(delta.time or delta.at, delta.order) for delta in deltas), default=-1)
    return min(latest + 1, MAX_INTEGER) if latest >= order_of(unix_s, 0) else 0
