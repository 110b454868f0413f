"""The end and the deadline of one catch-up (R2 to R4)."""

import pytest

from tars_settings.protocol.events import OtherReceived, Received, Subscribed
from tars_settings.protocol.gossip.catchup import CatchUp, Pass
from tars_settings.protocol.journal import Delta
from tests.simulator.fleet import OPS
from tests.simulator.world import TOPICS
from tests.support.journals import TRUST, journals_of, message, new_store

JOURNAL = journals_of(OPS, Delta(1, 0, values={"a": 1}))
TRUST_COPY, JOURNAL_COPY = Received(*message(TOPICS.trust, [TRUST]), True), Received(*JOURNAL, True)
LIVE_TRUST = Received(TOPICS.trust, TRUST_COPY.payload)
END_MARKER = [(TOPICS.trust,)]


def subscriptions(catch_up: CatchUp) -> list[tuple[str, ...]]:
    return [packet.topics for packet in catch_up.next_subscriptions(0)]


def start(kind: Pass, *messages: Received) -> CatchUp:
    """Return a catch-up that has received the acknowledgements of R2, and then these messages."""
    catch_up = CatchUp(kind, new_store(JOURNAL), 0)
    for topics in subscriptions(catch_up):
        catch_up.on_subscribed(Subscribed(topics), 0)
    for received in messages:
        catch_up.on_received(received, 0)
    return catch_up


def test_the_journals_are_requested_between_two_trust_documents_in_packets_of_eight() -> None:
    store = new_store().copy(["a", "b", "c"])
    first, *packets = subscriptions(CatchUp(Pass.FIRST, store, 0))
    assert first == (TOPICS.trust,)
    assert [topic for packet in packets for topic in packet] == [
        *store.journal_topics(),
        *store.manifest_topics(),
        TOPICS.trust,
    ]
    assert list(map(len, packets)) == [8, 6]


@pytest.mark.parametrize(
    ("other", "is_complete"),
    [(OtherReceived(False), True), (OtherReceived(True), False), (Received(*JOURNAL), True), (JOURNAL_COPY, False)],
)
def test_only_a_retained_message_before_the_end_marker_repeats_it(
    other: Received | OtherReceived, is_complete: bool
) -> None:
    catch_up = start(Pass.ALL, TRUST_COPY, JOURNAL_COPY, TRUST_COPY)
    assert subscriptions(catch_up) == END_MARKER
    (catch_up.on_received if isinstance(other, Received) else catch_up.on_other_received)(other, 1)
    assert catch_up.deadline_s == 6, "any message is progress while the end marker is due"
    catch_up.on_subscribed(Subscribed(END_MARKER[0]), 1)
    catch_up.on_received(LIVE_TRUST, 1)
    assert (catch_up.is_complete, catch_up.is_truncated, subscriptions(catch_up)) == (False, True, [])
    catch_up.on_received(TRUST_COPY, 1)
    assert (catch_up.is_complete, subscriptions(catch_up)) == (is_complete, [] if is_complete else END_MARKER)


@pytest.mark.parametrize(
    ("messages", "is_complete"),
    [
        ([TRUST_COPY, JOURNAL_COPY, TRUST_COPY], True),
        ([TRUST_COPY, TRUST_COPY], False),
        ([TRUST_COPY, JOURNAL_COPY, LIVE_TRUST], False),
    ],
)
def test_a_partial_catch_up_needs_no_end_marker_once_everything_has_arrived(
    messages: list[Received], is_complete: bool
) -> None:
    catch_up = start(Pass.SOME, *messages)
    assert (subscriptions(catch_up), catch_up.is_complete) == ([] if is_complete else END_MARKER, is_complete)


def test_an_end_marker_that_was_requested_before_scopes_were_added_does_not_end_the_catch_up() -> None:
    catch_up = start(Pass.ALL, TRUST_COPY, JOURNAL_COPY, TRUST_COPY)
    assert subscriptions(catch_up) == END_MARKER
    catch_up.add_scopes([], {}, 1)  # The owner's new wildcards may have messages, even if the peer has no new topic.
    subscriptions(catch_up)
    catch_up.on_received(TRUST_COPY, 1)
    assert not catch_up.is_complete


def test_retained_messages_can_precede_the_acknowledgement() -> None:
    catch_up = CatchUp(Pass.ALL, new_store(), 0)
    for topics in subscriptions(catch_up):
        catch_up.on_received(TRUST_COPY, 0)
        assert subscriptions(catch_up) == []
        catch_up.on_subscribed(Subscribed(topics), 0)
    assert subscriptions(catch_up) == END_MARKER


def test_live_messages_are_progress_only_until_the_subscriptions_are_acknowledged() -> None:
    catch_up = CatchUp(Pass.FIRST, new_store(), 0)
    packets = subscriptions(catch_up)
    catch_up.on_other_received(OtherReceived(False), 1)
    assert (catch_up.deadline_s, catch_up.is_truncated) == (6, True)
    for topics in packets:
        catch_up.on_subscribed(Subscribed(topics), 2)
    catch_up.on_other_received(OtherReceived(False), 3)
    catch_up.on_subscribed(Subscribed(("other",), ("other",)), 3)
    assert (catch_up.deadline_s, catch_up.is_truncated, catch_up.denied) == (7, False, {})


def test_retained_messages_prolong_a_catch_up_to_at_most_five_minutes() -> None:
    catch_up = start(Pass.FIRST)
    catch_up.on_other_received(OtherReceived(True), 299)
    assert (catch_up.deadline_s, catch_up.is_truncated) == (300, True)
