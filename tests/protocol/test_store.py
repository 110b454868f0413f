"""The store reuses a scope's assignments only for as long as their input is unchanged."""

from msgspec.structs import replace

from tars_settings.protocol.journal import Delta
from tars_settings.protocol.merge import Period
from tars_settings.protocol.trust import TrustDocument
from tests.simulator.fleet import OPS, ROOT, WRITERS, sign_deltas, sign_trust
from tests.simulator.world import SERVICE, START_UNIX_S, TOPICS
from tests.support.journals import message, new_store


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
