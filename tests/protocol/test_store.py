"""The store of journals, and what it derives from them."""

from msgspec.structs import replace

from tars_settings.protocol.journal import Delta
from tars_settings.protocol.merge import Period
from tars_settings.protocol.signed_lines import sign_line
from tars_settings.protocol.store import JournalStore
from tars_settings.protocol.trust import TrustDocument
from tests.simulator.fleet import COLLEAGUE, FLEET_KEY, NARROW, OPS, ROOT, WRITERS, sign_deltas, sign_trust
from tests.simulator.world import SERVICE, START_UNIX_S, TOPICS
from tests.support.journals import TRUST, journals_of, message, new_store


def store_with(*deltas: Delta):
    return new_store(message(TOPICS.journal(SERVICE, OPS.key_id), [sign_deltas(OPS, *deltas)]))


def test_a_value_expires_although_the_journals_are_unchanged() -> None:
    store, ended = store_with(Delta(1, START_UNIX_S, values={"a": 1}, for_s=60)), set()
    assert [a.is_ended for a in store.assignments([SERVICE], ended)] == [False]
    assert [a.is_ended for a in store.assignments([SERVICE])] == [True]
    assert [a.is_ended for a in store.assignments([SERVICE], ended)] == [False]
    ended.add(Period(SERVICE, START_UNIX_S, 60))
    assert [a.is_ended for a in store.assignments([SERVICE], ended)] == [True]


def test_narrower_grants_drop_a_value_in_the_copy_that_has_them() -> None:
    store = store_with(Delta(1, START_UNIX_S, values={"a": 1}), Delta(2, START_UNIX_S, values={"b": 2}))
    assert [a.key for a in store.assignments([SERVICE])] == ["a", "b"]
    writers = (replace(WRITERS[0], grants=(f"{SERVICE}.b",)), *WRITERS[1:])
    copy = store.copy()
    copy.add(*message(TOPICS.trust, [sign_trust(TrustDocument(2, ROOT.public_key, writers, START_UNIX_S), ROOT)]))
    assert [a.key for a in copy.assignments([SERVICE])] == ["b"]
    assert [a.key for a in store.assignments([SERVICE])] == ["a", "b"]


def test_pushes_with_one_epoch_in_one_journal_are_told_apart() -> None:
    store = store_with(Delta(1, START_UNIX_S, values={"a": 1}), Delta(1, START_UNIX_S, values={"b": 2}))
    assert [(a.key, a.twin) for a in store.assignments([SERVICE])] == [("a", 0), ("b", 1)]


TOPIC = TOPICS.journal(SERVICE, OPS.key_id)


def test_a_store_accepts_the_trust_topic_and_the_journals_of_its_scopes() -> None:
    store, other = new_store(), TOPICS.journal("tts", OPS.key_id)
    topics = TOPICS.trust, TOPIC, other, TOPICS.status(SERVICE, "pi")
    assert list(map(store.accepts, topics)) == [True, True, False, False]
    assert other in store.copy(["tts"]).journal_topics()
    assert other not in store.journal_topics()


def test_a_reset_returns_to_older_journals_and_adds_no_topic() -> None:
    store = store_with(Delta(2, 0, values={"a": 2}))
    store.reset(*journals_of(OPS, Delta(1, 0, values={"a": 1})))
    store.reset("other", b"")
    assert [a.value for a in store.assignments([SERVICE])] == [1]
    assert "other" not in store.journal_topics()


def test_only_a_corrupt_journal_in_the_local_cache_is_a_gap() -> None:
    intact = dict([journals_of(OPS, Delta(1, 0, values={"a": 1})), message(TOPICS.trust, [TRUST])])
    for messages, has_gaps in ((intact, False), (intact | {TOPIC: b"x"}, True)):
        store = JournalStore(FLEET_KEY, TOPICS, [SERVICE])
        store.load(messages)
        assert store.has_gaps == has_gaps


def test_the_history_can_include_a_removed_writer_without_applying_its_values() -> None:
    store = new_store(message(TOPICS.trust, [sign_trust(TrustDocument(2, ROOT.public_key, WRITERS[1:], 0), ROOT)]))
    messages = dict([journals_of(OPS, Delta(1, 0, values={"a": 1}))])
    assert [a.writer for a in store.with_writers(WRITERS[:1], messages).assignments([SERVICE])] == ["ops"]
    assert store.assignments([SERVICE]) == []
    assert JournalStore(FLEET_KEY, TOPICS, [SERVICE]).with_writers(WRITERS, messages).journals(SERVICE) == []


def test_a_journal_is_superseded_up_to_the_last_push_that_its_successor_lacks() -> None:
    pushes = [Delta(epoch, 0, values={"a": epoch}) for epoch in (1, 2, 3, 4)]
    old = store_with(*pushes[:3])
    assert list(store_with(*pushes).superseded_journals(old)) == []
    assert list(store_with(*pushes[2:]).superseded_journals(old)) == [(TOPIC, *old.journals(SERVICE), 2)]


def test_void_deltas_and_those_with_a_lone_surrogate_are_skipped_and_reported() -> None:
    """J2."""
    deltas = b'{"epoch":1,"at":0,"set":{"a":1}},{"epoch":2,"at":0,"for_s":{}},{"epoch":3,"at":0,"set":{"a":"\\ud83d"}}'
    body = b'{"scope":"stt","trust":1,"complete_since":0,"deltas":[%s]}' % deltas
    store = new_store(message(TOPIC, [sign_line("journal", FLEET_KEY.fleet_id, body, [OPS])]))
    assert [a.value for a in store.assignments([SERVICE])] == [1]
    reported = [text.partition(":")[0] for text in store.skipped_pushes()]
    assert reported == ["skips revision 3 of stt by ops", "skips revision 2 of stt by ops"]


def test_a_journal_in_a_newer_format_is_relayed_and_reported_but_not_applied() -> None:
    """M5."""
    line = replace(sign_deltas(OPS, Delta(1, 0, values={"a": 1}), Delta(2, 0, values={"b": 1})), version=3)
    store = new_store(message(TOPIC, [line]))
    assert (store.lines(TOPIC), store.assignments([SERVICE]), store.journal_ids([SERVICE])) == ((line,), [], [])
    assert [text.partition(":")[0] for text in store.skipped_pushes()] == ["skips revision 2 of stt by ops"]


def test_a_value_is_secret_if_its_push_or_a_later_one_with_a_grant_says_so() -> None:
    own = Delta(1, 0, values={"a": {"x": 1}, "b.x": 1, "c": 1}), Delta(3, 0, values={"d": 1, "gone": 1})
    marks = Delta(2, 0, removed=("gone",), secret=("a.x", "b", "d", "gone"))
    store = new_store(
        journals_of(OPS, *own), journals_of(COLLEAGUE, marks), journals_of(NARROW, Delta(4, 0, secret=("c",)))
    )
    assert [a.key for a in store.assignments([SERVICE]) if a.is_secret and not a.is_unset] == ["a", "b.x"]
    assert [store.secret_keys(name) for name in (SERVICE, "_all", "tts")] == [{"a.x", "b"}, {"a.x", "b"}, set()]
