"""Writing journals."""

from random import Random

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec.structs import replace

from tars_settings.errors import PushError
from tars_settings.limits import MAX_JOURNAL_BYTES
from tars_settings.protocol.journal import Delta
from tars_settings.protocol.merge import merge
from tars_settings.protocol.store import JournalStore
from tars_settings.protocol.writing.compaction import StoredDelta, prune, rejected_assignments
from tars_settings.protocol.writing.epochs import next_epoch
from tars_settings.protocol.writing.journal_writer import sign_journal
from tars_settings.protocol.writing.re_signing import take_over
from tests.simulator.fleet import COLLEAGUE, DAY_S, LEAVER, NARROW, NEWCOMER, OPS, sign_deltas
from tests.simulator.world import SERVICE, TOPICS
from tests.support.journals import KEYS, deltas, journals_of, message, new_store

TOPIC = TOPICS.journal(SERVICE, OPS.key_id)


def state(store: JournalStore, epoch: int, is_ended: bool) -> object:
    """Return the settings after an epoch, before or after temporary values ended."""
    assignments = store.assignments([SERVICE], ended=None if is_ended else ())
    return merge(assignment for assignment in assignments if assignment.epoch <= epoch)


@settings(deadline=None)
@given(st.lists(st.lists(deltas(), min_size=1, max_size=14), min_size=1, max_size=3), deltas(epochs=st.just(7)))
def test_a_new_journal_covers_the_old_ones_and_keeps_the_known_history(old: list[list[Delta]], push: Delta) -> None:
    """The old journals come from several hosts that use one key."""
    before = new_store(message(TOPIC, [sign_deltas(OPS, *pushes) for pushes in old]))
    line = sign_journal(before, SERVICE, OPS, [push])
    after = before.copy()
    after.add(*message(TOPIC, [line]))
    (journal,) = after.journals(SERVICE)
    assert journal.id == line.id
    for epoch in range(journal.complete_since, 7):
        for is_ended in (True, False):
            assert state(after, epoch, is_ended) == state(before, epoch, is_ended)


def test_epochs_follow_each_other() -> None:
    store = new_store(
        journals_of(OPS, Delta(3, 0, values={"a": 1})), journals_of(COLLEAGUE, Delta(4, 0, values={"a": 1}))
    )
    assert next_epoch([]) == 1
    assert next_epoch(store.journals(SERVICE)) == 5


@pytest.mark.parametrize(
    ("epochs", "expected"),
    [
        ([2**32 + 1], 2**32 + 2),
        ([7, 1_800_000_000_000], 1_800_000_000_001),
        ([2**52 + 5], 2**52 + 6),
        ([7, 2**53 - 1], 8),
        ([2**52, 2**53 - 1], 2**52 + 1),
        ([2**53 - 1], 1),
    ],
)
def test_an_epoch_follows_the_highest_one_unless_a_hostile_writer_has_used_it(epochs: list[int], expected: int) -> None:
    store = new_store(journals_of(OPS, *(Delta(epoch, 0, values={"a": 1}) for epoch in epochs)))
    assert next_epoch(store.journals(SERVICE)) == expected


def test_only_a_value_with_the_highest_epoch_gets_it_again() -> None:
    journals = new_store(journals_of(OPS, Delta(7, 0), Delta(2**53 - 1, 0, values={"b.c": 1}))).journals(SERVICE)
    epochs = {key: next_epoch(journals, OPS.key_id, [key]) for key in ("a", "b", "b.c", "b.c.d", "b.d")}
    assert epochs == {"a": 8, "b": 2**53 - 1, "b.c": 2**53 - 1, "b.c.d": 2**53 - 1, "b.d": 8}
    assert next_epoch(journals, COLLEAGUE.key_id, ["b"]) == 8


def test_taking_over_the_values_of_a_writer_does_not_invent_history() -> None:
    store = new_store(journals_of(LEAVER, Delta(5, 0, values={"a": 1}), complete_since=4))
    leaver = store.trust.document.writer(LEAVER.key_id)
    takeover = take_over(store, SERVICE, leaver, replace(leaver, grants=()), OPS.key_id)
    store.add(*message(TOPIC, [sign_journal(store, SERVICE, OPS, (), takeover)]))
    assert [journal.complete_since for journal in store.journals(SERVICE)] == [4, 4]


def test_pushes_that_are_taken_over_get_new_numbers_if_another_writer_has_used_one_of_theirs() -> None:
    pushes = Delta(20, 0, values={"a": 1}), Delta(25, 0, values={"b": 2}, secret=("b",))
    store = new_store(journals_of(LEAVER, *pushes), journals_of(COLLEAGUE, Delta(20, 0, values={"c": 3})))
    leaver = store.trust.document.writer(LEAVER.key_id)
    takeover = take_over(store, SERVICE, leaver, replace(leaver, grants=()), OPS.key_id)
    taken = [(delta.epoch, delta.values, delta.secret, delta.signers) for delta in takeover.deltas.values()]
    assert taken == [(26, {"a": 1}, (), ("leaver",)), (27, {"b": 2}, ("b",), ("leaver",))]


def test_a_push_that_is_much_later_than_all_others_keeps_its_number() -> None:
    """In 13 days, the numbers grow by more than 2^20."""
    later = Delta(13 * DAY_S, 13 * DAY_S, values={"a": 1})
    store = new_store(journals_of(LEAVER, later), journals_of(COLLEAGUE, Delta(1, 1, values={"c": 3})))
    leaver = store.trust.document.writer(LEAVER.key_id)
    takeover = take_over(store, SERVICE, leaver, replace(leaver, grants=()), OPS.key_id, 14 * DAY_S)
    assert [delta.epoch for delta in takeover.deltas.values()] == [later.epoch]


@pytest.mark.parametrize("is_number_used", [False, True])
def test_a_push_keeps_the_names_of_all_writers_who_have_signed_it(is_number_used: bool) -> None:
    """A colleague has taken it over from the leaver, and now leaves too."""
    mine = Delta(5 if is_number_used else 3, 0, values={"mine": 2}), Delta(7, 0, values={"a.later": 2})
    theirs = Delta(5, 0, values={"a": {}}, signers=("leaver",))
    store = new_store(journals_of(COLLEAGUE, theirs), journals_of(OPS, *mine))
    colleague = store.trust.document.writer(COLLEAGUE.key_id)
    takeover = take_over(store, SERVICE, colleague, replace(colleague, grants=()), OPS.key_id)
    store.add(*message(TOPIC, [sign_journal(store, SERVICE, OPS, (), takeover)]))
    names = {a.key: (a.writer, *a.signers) for a in store.assignments([SERVICE]) if a.writer_id == OPS.key_id}
    assert names == {"a": ("leaver", "colleague", "ops"), "mine": ("ops",), "a.later": ("ops",)}


def test_the_last_push_that_calls_a_setting_secret_counts() -> None:
    """Two writers have called all of them secret, and each was the last one to say so of some."""
    store = new_store(
        journals_of(OPS, Delta(1, 0, secret=("a", "c.x")), Delta(4, 0, secret=("b", "d.y"))),
        journals_of(COLLEAGUE, Delta(2, 0, secret=("b", "d.x")), Delta(5, 0, secret=("a", "c.y"))),
        journals_of(LEAVER, Delta(3, 0, values={"a": 1, "b": 2, "c": {"x": 1}, "d": {"x": 1}})),
    )
    assert [a.key for a in store.assignments([SERVICE]) if a.is_secret] == ["a", "b", "c", "d"]


def test_a_push_says_of_all_earlier_values_which_are_secret() -> None:
    store = new_store(
        journals_of(
            OPS,
            Delta(1, 0, values={"a": 1, "b": {"c": 1}, "d.e": 1}),
            Delta(2, 0, values={"x": 1}, secret=("a", "b.c", "d")),
            Delta(3, 0, removed=("a",)),
            Delta(4, 0, values={"a": 2}),
            Delta(5, 0, values={"trial": 1}, for_s=60, secret=("trial",)),
        ),
        journals_of(NARROW, Delta(5, 0, values={"evil": 1}, secret=("x", "evil"))),
    )
    secret = {(a.epoch, a.key) for a in store.assignments([SERVICE]) if a.is_secret}
    assert secret == {(1, "a"), (1, "b"), (1, "d.e"), (5, "trial"), (5, "evil")}, (
        "the narrow writer may set only `evil`"
    )
    assert store.secret_keys(SERVICE) == {"b.c", "d", "trial", "evil"}
    assert store.secret_keys("_all") == {"b.c", "d", "trial", "evil"}
    assert store.secret_keys("tts") == set()


@pytest.mark.parametrize(("grants", "number"), [((), 1), ((f"{SERVICE}.b",), 0)])
def test_pushes_of_later_releases_are_taken_over_if_their_writer_leaves_the_scope(
    grants: tuple[str, ...], number: int
) -> None:
    later = replace(Delta(5, 0, values={"a": 1}), for_s={"reason": "a later release knows it"})
    store = new_store(journals_of(LEAVER, later))
    leaver = store.trust.document.writer(LEAVER.key_id)
    assert len(take_over(store, SERVICE, leaver, replace(leaver, grants=grants), OPS.key_id).deltas) == number


@pytest.mark.parametrize(
    ("signer", "values", "problem"),
    [
        (NARROW, {"a": 1}, "narrow may not set a in stt. This operator may set: stt.evil"),
        (NEWCOMER, {"a": 1}, "does not list your writer key"),
        (OPS, {"not a name": 1}, "'not a name' is not a valid key"),
        (OPS, {"price_€": 1}, "workers could not read this push of price_€"),
        (OPS, {"urls.a%20b": 1}, "invalid escape in 'urls.a%20b'.*use 'urls.a b', or 'urls.a%2520b'"),
        (OPS, {"urls.a%2eb": 1}, "use 'urls.a%2Eb', or 'urls.a%252eb'"),
    ],
)
def test_a_push_that_no_worker_would_use_is_refused(signer: object, values: dict[str, int], problem: str) -> None:
    with pytest.raises(PushError, match=problem):
        sign_journal(new_store(), SERVICE, signer, [Delta(1, 0, values=values)])


def random_text(seed: int, length: int) -> str:
    return "".join(map(chr, Random(seed).choices(range(33, 127), k=length)))


def test_a_journal_that_gets_too_large_is_pruned_first_and_refused_last() -> None:
    store = new_store()
    for epoch in range(1, 12):  # Ten complete deltas would need 200,000 bytes.
        delta = Delta(epoch, 0, values={"a": random_text(epoch, 20_000)})
        store.add(*message(TOPIC, [sign_journal(store, SERVICE, OPS, [delta])]))
    assert len(store.payload(TOPIC)) <= MAX_JOURNAL_BYTES
    assert store.journals(SERVICE)[0].complete_since > 1
    with pytest.raises(PushError, match="the largest are b, a"):
        sign_journal(store, SERVICE, OPS, [Delta(12, 0, values={"b": random_text(0, 70_000)})])


@pytest.mark.parametrize(("length", "expected"), [(20_000, [1, 2]), (45_000, [2])])
def test_the_value_before_the_newest_stays_if_the_message_has_room(length: int, expected: list[int]) -> None:
    store = new_store(journals_of(OPS, Delta(1, 0, values={"a": random_text(1, length)})))
    store.add(*message(TOPIC, [sign_journal(store, SERVICE, OPS, [Delta(2, 0, values={"a": random_text(2, length)})])]))
    (journal,) = store.journals(SERVICE)
    assert [delta.epoch for delta in journal.deltas] == expected
    assert (journal.complete_since == journal.last_epoch) == (expected == [2])


@pytest.mark.parametrize(
    ("refusals", "kept"),
    [
        ([], [5]),
        ([(5, "b")], [4, 5]),
        ([(5, "")], [4, 5]),
        ([(5, "b.c")], [4, 5]),
        ([(5, "a"), (4, "b")], [5]),
        ([(5, "b"), (4, "b")], [3, 5]),
        ([(5, "b"), (4, "b"), (3, "b"), (2, "b"), (1, "b")], [5]),
    ],
)
def test_a_refused_value_does_not_push_the_one_before_it_out_of_the_journal(
    refusals: list[tuple[int, str]], kept: list[int]
) -> None:
    store = new_store(journals_of(OPS, *(Delta(epoch, 0, values={"b": epoch}) for epoch in range(1, 6))))
    for epoch in range(6, 30):
        delta = Delta(epoch, 0, values={"a": epoch})
        store.add(*message(TOPIC, [sign_journal(store, SERVICE, OPS, [delta], refusals=refusals)]))
    (journal,) = store.journals(SERVICE)
    assert [delta.epoch for delta in journal.deltas if "b" in delta.values] == kept


@given(st.lists(deltas(), max_size=14), st.lists(st.tuples(st.integers(1, 6), st.sampled_from([*KEYS, ""]))))
def test_invented_refusals_only_make_a_journal_keep_more(pushes: list[Delta], refusals: list[tuple[int, str]]) -> None:
    pushes.sort(key=lambda delta: delta.epoch)
    entries = [StoredDelta(msgspec.json.encode(delta), delta) for delta in pushes]
    fewer, more = (
        {(delta.epoch, key, str(delta.values.get(key))) for _, delta in kept for key in delta.keys}
        for kept, _ in (prune(entries, 0, 0, rejected_assignments(pushes, named)) for named in ([], refusals))
    )
    assert fewer <= more


def test_a_push_outside_the_grants_does_not_replace_one_that_counts() -> None:
    grants = Delta(1, 0, values={"evil": 1}), Delta(2, 0, values={"evil": 2, "a": 2})
    store = new_store(journals_of(NARROW, *grants))
    for epoch in range(3, 20):
        delta = Delta(epoch, 0, values={"evil.x": epoch})
        store.add(*message(TOPICS.journal(SERVICE, NARROW.key_id), [sign_journal(store, SERVICE, NARROW, [delta])]))
    assert merge(store.assignments([SERVICE])) == {"evil": {"x": 19}}
    assert 1 in [delta.epoch for journal in store.journals(SERVICE) for delta in journal.deltas]
