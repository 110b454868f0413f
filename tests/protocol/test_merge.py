"""From messages to settings. The result never depends on how the messages arrive."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tars_settings.protocol.journal import Delta
from tars_settings.protocol.merge import Assignment, merge, sets_value_at
from tests.simulator import reference
from tests.simulator.fleet import CIPHER, COLLEAGUE, FLEET_KEY, NARROW, OPS, sign_deltas
from tests.simulator.world import SERVICE, TOPICS
from tests.support.journals import Message, deltas, message, new_store

_journals = st.builds(
    lambda signer, pushes: (TOPICS.journal(SERVICE, signer.key_id), sign_deltas(signer, *pushes)),
    st.sampled_from([OPS, COLLEAGUE]),
    st.lists(deltas(), min_size=1, max_size=4),
)


@st.composite
def messages(draw: st.DrawFn) -> list[Message]:
    """Draw messages with one or more journals each. Some journals are in several messages."""
    journals = draw(st.lists(_journals, min_size=1, max_size=6))
    topics = {topic for topic, _ in journals}
    all_lines = {topic: [line for other, line in journals if other == topic] for topic in sorted(topics)}
    some_lines = [(topic, draw(st.lists(st.sampled_from(lines), min_size=1))) for topic, lines in all_lines.items()]
    return [message(topic, lines) for topic, lines in (*all_lines.items(), *some_lines)]


@given(st.data())
def test_the_order_grouping_and_repetition_of_messages_change_nothing(data: st.DataObject) -> None:
    sent = data.draw(messages())
    store, other = new_store(*sent), new_store(*data.draw(st.permutations(sent * 2)))
    assert all(other.lines(topic) == store.lines(topic) for topic, _ in sent)
    assert other.assignments([SERVICE]) == store.assignments([SERVICE])


@given(messages())
def test_the_settings_are_those_of_the_slow_reference(sent: list[Message]) -> None:
    store = new_store(*sent)
    retained = {topic: store.payload(topic) for topic in store.journal_topics()}
    expected = reference.settings(retained, CIPHER, FLEET_KEY.fleet_id, store.trust.document, (SERVICE,))
    assert merge(store.assignments([SERVICE])) == expected


@pytest.mark.parametrize(
    ("pushes", "settings"),
    [
        ([{"values": {"b": {"c": 1}}}, {"values": {"b.d": 2}}], {"b": {"c": 1, "d": 2}}),
        ([{"values": {"b.d": 2}}, {"values": {"b": {"c": 1}}}], {"b": {"c": 1}}),
        ([{"values": {"b": {"c": 1, "d": 2}}}, {"removed": ("b.c",)}], {"b": {"d": 2}}),
        ([{"values": {"b": 5}}, {"values": {"b.c": 1}}, {"removed": ("b.c",)}], {"b": 5}),
        ([{"values": {"a": 1}}, {"values": {"a": 2}, "for_s": 9}], {"a": 1}),
        ([{"values": {"a": 2}, "for_s": 9}, {"values": {"a": 1}}], {"a": 1}),
    ],
)
def test_later_pushes_replace_earlier_ones_at_the_same_key_or_above(
    pushes: list[dict[str, object]], settings: dict[str, object]
) -> None:
    journal = sign_deltas(OPS, *(Delta(epoch, 0, **push) for epoch, push in enumerate(pushes, 1)))
    store = new_store(message(TOPICS.journal(SERVICE, OPS.key_id), [journal]))
    assert merge(store.assignments([SERVICE])) == settings  # All temporary values have ended.


def test_a_push_counts_only_if_its_writer_may_set_all_its_keys() -> None:
    journal = sign_deltas(NARROW, Delta(1, 0, values={"evil.x": 1}), Delta(2, 0, values={"evil": 2, "a": 2}))
    store = new_store(message(TOPICS.journal(SERVICE, NARROW.key_id), [journal]))
    assert merge(store.assignments([SERVICE])) == {"evil": {"x": 1}}


@pytest.mark.parametrize(("value", "expected"), [({"b": {"c": 1}}, True), ({"b": None}, True), ({"b": {}}, False)])
def test_an_object_decides_only_the_entries_that_it_has(value, expected):
    assert sets_value_at(Assignment("app", "a", value, 1, "", "", 0), "a.b.c") is expected
