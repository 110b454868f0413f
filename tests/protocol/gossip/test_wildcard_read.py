"""The marker of a wildcard read (R8), in every order that a broker may choose."""

from collections import Counter

import pytest

from tars_settings.protocol.events import Received, Subscribed
from tars_settings.protocol.gossip.wildcard_read import WildcardReads

TRUST, WILDCARD = "p/_trust", "p/+/_status/+"
STATUS, COPY = Received("p/a/_status/b", b"", retained=True), Received(TRUST, b"", retained=True)
ACK, PEER_ACK = Subscribed((WILDCARD, TRUST)), Subscribed((TRUST,))


def read(events, reads=None):
    """Return the number of short reads, and the events that the peer sees."""
    reads = reads or WildcardReads(TRUST)
    assert reads.begin([WILDCARD]) == ACK.topics
    seen = [reads.filter(event) for event in events]
    return reads.short_reads, [event for event in seen if event]


@pytest.mark.parametrize("size", [0, 1, 899, 900, 3000])
@pytest.mark.parametrize("marker_at", [0, 0.5, 1])
@pytest.mark.parametrize("acknowledges_first", [True, False])
def test_a_complete_read_gives_the_peer_as_many_copies_as_it_has_requested(size, marker_at, acknowledges_first):
    def in_order(ack, messages):
        return [ack, *messages] if acknowledges_first else [*messages, ack]

    marked = [STATUS] * size
    marked.insert(int(size * marker_at), COPY)
    short_reads, seen = read(in_order(ACK, marked) + in_order(PEER_ACK, [COPY]))
    assert short_reads == 0
    assert Counter(seen) == Counter({STATUS: size, COPY: 1, Subscribed((WILDCARD,)): 1, PEER_ACK: 1})


def test_a_copy_for_an_earlier_subscription_is_no_marker():
    short_reads, seen = read([COPY, PEER_ACK, COPY, ACK, *[STATUS] * 1000, PEER_ACK])
    assert (short_reads, seen.count(COPY)) == (1, 2)


@pytest.mark.parametrize(("size", "short_reads"), [(899, 0), (900, 1)])
def test_only_a_large_read_without_its_marker_is_short(size, short_reads):
    assert read([ACK, *[STATUS] * size, PEER_ACK, COPY])[0] == short_reads
    assert read([*[STATUS] * size, ACK, COPY, PEER_ACK])[0] == short_reads


def test_live_messages_do_not_make_a_read_large():
    assert read([ACK, *[Received(STATUS.topic, b"")] * 1000, PEER_ACK])[0] == 0


def test_the_peer_keeps_its_own_copy_after_a_short_read_or_a_repair():
    assert read([ACK, *[STATUS] * 1000, PEER_ACK, COPY])[1][-1] == COPY
    assert read([ACK, PEER_ACK, Received(TRUST, b"repair"), PEER_ACK, COPY])[1][-1] == COPY


def test_a_denied_marker_is_neither_awaited_nor_shown():
    short_reads, seen = read([Subscribed(ACK.topics, denied=(TRUST,)), *[STATUS] * 1000, PEER_ACK])
    assert (short_reads, seen[0]) == (0, Subscribed((WILDCARD,)))


def test_short_reads_add_up_until_one_has_its_marker():
    reads, large = WildcardReads(TRUST), [ACK, *[STATUS] * 1000]
    assert [read([*large, *end], reads)[0] for end in ([PEER_ACK], [], [PEER_ACK], [COPY])] == [1, 1, 2, 0]
