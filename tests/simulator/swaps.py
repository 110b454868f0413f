"""Treats every simulated push as a compare-and-swap, and checks that no two of them succeed for one key (W6)."""

from collections.abc import Sequence
from itertools import combinations
from typing import Self

from tars_settings.fleet.push.compare_and_swap import Rivals, find_rivals
from tars_settings.protocol.events import Connected, Received
from tars_settings.protocol.journal import Delta
from tars_settings.protocol.names import KeySet
from tars_settings.protocol.writing.epochs import FREE_EPOCHS, MAX_EPOCH_GAP
from tests.simulator.world import TOPICS, Host


class Swap:
    """One push, from the moment at which its epoch is chosen."""

    def __init__(self, host: Host, scope: str, writer_id: str, delta: Delta) -> None:
        assert host.peer
        self.host, self.scope, self.writer_id, self.delta = host, scope, writer_id, delta
        self.topic = TOPICS.journal(scope, writer_id)
        self.known = host.peer.store.assignments([scope])
        self.start_s = self.end_s = host.world.now_s
        self.rivals = Rivals((), (), ())
        self.is_reliable = not host.world.is_stormy
        """Whether every message reached the host. W6 depends on that."""
        self._first_event = len(host.events)

    def finish(self) -> Self:
        """Find the rivals as the library does when the broker has stored the push."""
        assert self.host.peer
        store, topic = self.host.peer.store, self.topic
        events = self.host.events[self._first_event :]
        payloads = [event.payload for event in events if isinstance(event, Received) and event.topic == topic]
        received = [j for it in payloads for j in store.parse_journals(topic, store.cipher.decrypt(topic, it) or b"")]
        push = self.scope, self.writer_id, self.delta
        self.rivals = find_rivals(store, *push, received, self.known, is_conditional=True)
        self.is_reliable &= not (self.host.world.is_stormy or any(isinstance(event, Connected) for event in events))
        self.is_reliable &= any(self.delta in journal.deltas for journal in (*received, *store.journals(self.scope)))
        self.end_s = self.host.world.now_s
        return self

    @property
    def is_ok(self) -> bool:
        return not (self.rivals.replaced or self.rivals.overwritten)

    def knew(self, other: Swap) -> bool:
        return any(assignment.by == other.delta.by for assignment in self.known)


def reuses_ignored_epoch(swap: Swap) -> bool:
    """Return whether a push reuses an epoch of its writer that is too high to count (W1, step 4).

    This is not a method, because the last release in a mixed fleet brings its own `Swap` class.
    """
    own_epochs = {assignment.epoch for assignment in swap.known if assignment.writer_id == swap.writer_id}
    return swap.delta.epoch > FREE_EPOCHS + MAX_EPOCH_GAP and swap.delta.epoch in own_epochs


def find_lost_update(swaps: Sequence[Swap]) -> str:
    """Describe two concurrent pushes to one broker that both succeeded for a key, or return an empty string."""
    for a, b in combinations((swap for swap in swaps if swap.is_ok and swap.is_reliable), 2):
        if a.writer_id == b.writer_id and reuses_ignored_epoch(a) and reuses_ignored_epoch(b):
            continue  # W6 states this limit.
        is_concurrent = a.start_s <= b.end_s and b.start_s <= a.end_s and not (a.knew(b) or b.knew(a))
        # Two pushes that unset a key agree about it.
        keys = [key for key in a.delta.keys if not (key in a.delta.removed and key in b.delta.removed)]
        is_shared = (a.scope, a.host.broker) == (b.scope, b.host.broker) and KeySet(keys).overlapping(b.delta.keys)
        if is_concurrent and is_shared:
            return f"{a.delta} and {b.delta} were concurrent, and both succeeded"
    return ""
