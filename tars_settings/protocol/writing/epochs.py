"""Epochs: the revision numbers of pushes (PROTOCOL rule W1).

A push goes to one *scope*, such as a service or one of its groups. Its *writer*, the operator who signs it, stores it
as a *delta* in a *journal*: the list of that writer's pushes to the scope. If two pushes set the same key in a scope,
the one with the higher epoch wins.

An epoch is normally the fleet's age in seconds, not counting its first ten minutes. The later of two pushes therefore
wins even if its writer never saw the earlier one, as after a power loss, a restore from an old backup or a network
partition.

A scope gains a *lead* when a push is numbered ahead of that age, for example by a wrong clock. Later pushes must exceed
that epoch, so they keep the lead and count on from there. Suppose that the age is 1,000, but a push from 100 seconds
ago has epoch 5,000. A new push then gets 5,100.
"""

from collections.abc import Collection, Iterable
from operator import attrgetter

from tars_settings.limits import MAX_INTEGER
from tars_settings.protocol.journal import Delta, Journal
from tars_settings.protocol.names import ALL, KeySet, service_of
from tars_settings.protocol.store import JournalStore
from tars_settings.protocol.trust import TrustDocument

FREE_EPOCHS = 2**52
"""Up to this value, writers may choose epochs freely, for example from a microsecond timestamp."""
MAX_EPOCH_GAP = 2**20
"""Above `FREE_EPOCHS`, the largest accepted step between epochs. It far exceeds the concurrent pushes to one scope."""
UNSEEN_PUSHES = 2
"""What is added to a new epoch if the broker had lost a scope's journals.

Other writers may have pushed twice in the last second, unseen, and the new push must win against those pushes.
"""
LIMITED_STEP_EPOCHS = 2**32
"""Above this epoch, a scope's epochs do not count seconds since the fleet's creation, and a step has no limit."""
LONG_STEP_EPOCHS = 3 * 2**30
"""About 102 years in seconds. Up to this epoch, a push may jump ahead by any amount of elapsed time.

From here to `LIMITED_STEP_EPOCHS`, it advances by at most `SHORT_STEP_S`. Without these limits, a clock that is set to
the year 9999 would choose an epoch that beats every push of an operator who has not seen it.
"""
SHORT_STEP_S = 2**25
"""About a year in seconds: the largest step between `LONG_STEP_EPOCHS` and `LIMITED_STEP_EPOCHS`."""
JITTER_S = 15
"""A lead of up to this size is not kept. It comes from clock skew or a burst of pushes, and would add up over time."""
WRONG_CLOCK_S = 86_400
"""A timestamp that is further than this in the future, or before the fleet's creation, comes from a wrong clock."""
NEW_FLEET_S = 600
"""While a fleet is younger than this, a scope's first push gets epoch 1. A push 30 seconds after that one gets 31."""


def last_epoch(journals: Collection[Journal]) -> int:
    """Return the highest epoch in a scope, or 0.

    Above 2^52, an epoch far beyond all lower ones is ignored. Otherwise a malicious writer could push with the largest
    valid epoch, 2^53 - 1, and leave no higher one for the next push.
    """
    epochs: set[int] = set()
    for journal in journals:
        epochs.update(map(attrgetter("epoch"), journal.deltas))
        epochs.update(journal.skipped_epochs)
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
    """Return the epoch for a new push: the fleet's age plus the scope's lead, but at least the highest epoch plus 1.

    *journals* are those of the scope, and *keys* are the pushed keys. *trust* is the fleet's signed list of writers,
    which also says when the fleet was created.

    Suppose that this writer has set one of *keys* at an epoch so high that `last_epoch` ignores it. A normal epoch
    would lose against that one, so the push reuses it, and wins by coming later in the journal.
    """
    highest = last_epoch(journals)
    pushed = KeySet(keys)
    counted: list[Delta] = []
    reused_epochs: list[int] = []
    for journal in journals:
        for delta in journal.deltas:
            if delta.epoch <= highest:
                counted.append(delta)
            elif journal.writer_id == writer_id and any(map(pushed.overlaps, delta.keys)):
                reused_epochs.append(delta.epoch)
    epoch = max(highest + 1, _count_time(counted, highest, now_unix_s, trust))
    # Limit the jump, because `last_epoch` ignores an epoch that is more than `MAX_EPOCH_GAP` above both `FREE_EPOCHS`
    # and the other epochs.
    epoch = min(epoch, max(highest, FREE_EPOCHS) + MAX_EPOCH_GAP // 2)
    return max([epoch, *reused_epochs])


def _count_time(deltas: Iterable[Delta], highest: int, now_unix_s: int, trust: TrustDocument | None) -> int:
    """Return the highest epoch that counting seconds reaches, from the fleet's creation or from any of the pushes.

    Counting from a push gives its epoch plus the seconds since it was made. The latest push alone is not enough: a
    slow clock, or a writer that numbers its pushes with a plain counter, may have given it too low an epoch.
    """
    limit = max(LONG_STEP_EPOCHS, highest + SHORT_STEP_S) if highest <= LIMITED_STEP_EPOCHS else MAX_INTEGER
    latest_unix_s = now_unix_s + WRONG_CLOCK_S
    if trust and trust.began_at <= latest_unix_s:
        is_age_known = True
        start_unix_s = trust.began_at + NEW_FLEET_S
        earliest_unix_s = trust.began_at - WRONG_CLOCK_S
    else:
        # The fleet's creation time is unknown or lies in the future, so the fleet's age cannot be trusted. Count
        # seconds only from the pushes' timestamps.
        is_age_known = False
        start_unix_s = now_unix_s
        earliest_unix_s = 0

    age_s = now_unix_s - start_unix_s
    count = age_s if age_s <= limit else 0
    for delta in sorted(deltas, key=attrgetter("epoch", "pushed_at")):
        # A delta with `signers` is a copy of a removed writer's push (X1). It may pair the old timestamp with a new
        # epoch, so counting from that timestamp would add too many seconds.
        is_timestamp_reliable = not delta.signers and earliest_unix_s <= delta.pushed_at <= latest_unix_s
        if is_timestamp_reliable:
            elapsed_s = now_unix_s - delta.pushed_at
        elif is_age_known and delta.epoch > count + WRONG_CLOCK_S:
            # This push's epoch is far ahead, so count from it even though its timestamp is unreliable. The modulo turns
            # a timestamp in the future into a positive number that still grows by 1 each second. All writers get the
            # same number.
            elapsed_s = (now_unix_s - delta.pushed_at) % SHORT_STEP_S
        else:
            continue
        count_from_push = delta.epoch + elapsed_s
        jitter_s = JITTER_S if delta.pushed_at > start_unix_s else 0
        if count + jitter_s < count_from_push <= limit:
            count = count_from_push
    return count


def order_of(unix_s: int, order: int) -> int:
    """Return the sort key of a push across scopes: its `order` field, or else its timestamp in milliseconds (W8).

    Epochs of different scopes cannot be compared. Yet if `low=8` for a service and `high=5` for one of its groups are
    invalid together, a worker has to know which push is newer, because it rejects that one.
    """
    return order or 1000 * unix_s


def next_order(store: JournalStore, scope: str, unix_s: int) -> int:
    """Return the `order` field for a new push, or 0 if its timestamp is enough.

    A new push must sort after all known pushes to the other scopes that can reach the same workers (W8).
    """
    others = store.scopes - {scope}
    related = [other for other in others if ALL in (other, scope) or service_of(other) == service_of(scope)]
    return order_after(latest_order(store, related), unix_s)


def latest_order(store: JournalStore, scopes: Iterable[str]) -> int:
    """Return the highest sort key of a push to any of the scopes, or -1."""
    latest = -1
    for scope in scopes:
        for journal in store.journals(scope):
            for delta in journal.deltas:
                latest = max(latest, order_of(delta.pushed_at, delta.order))
    return latest


def order_after(latest: int, unix_s: int) -> int:
    """Return the `order` that sorts a new push after the sort key *latest*."""
    if latest < order_of(unix_s, 0):
        # The push's timestamp already sorts after *latest*, so the push needs no `order` field.
        return 0
    return min(latest + 1, MAX_INTEGER)
