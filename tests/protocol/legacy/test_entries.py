"""What older versions make of dict entries (K1 to K3, appendix C)."""

from typing import Any

import pytest
from msgspec.structs import replace

from tars_settings.protocol.journal import Delta, Journal
from tars_settings.protocol.legacy.entries import (
    has_pushed_entries_as_dict,
    may_predate_entries,
    tombstones,
    values_of_old_worker,
)
from tars_settings.protocol.merge import Period
from tests.simulator.fleet import NARROW, OPS, sign_deltas
from tests.simulator.world import SERVICE, TOPICS
from tests.support.journals import journals_of, message, new_store

ENTRY = {"values": {"q.a-b": 1}}


def journal(*deltas: Delta) -> Journal:
    return new_store(journals_of(OPS, *deltas)).journals(SERVICE)[0]


@pytest.mark.parametrize(
    ("pushes", "before_0_4", "in_0_4"),
    [
        ([ENTRY], {}, {"q": {"a-b": 1}}),
        ([ENTRY, {"values": {"q": {"c": 2}}}], {"q": {"c": 2}}, {"q": {"a-b": 1, "c": 2}}),
        ([ENTRY, {"values": {"q": {"a-b": 2}}}], {"q": {"a-b": 2}}, {"q": {"a-b": 2}}),
        ([{"values": {"q": {"a-b": 2}}}, {"removed": ("q.a-b",)}], {"q": {"a-b": 2}}, {"q": {}}),
        ([{"values": {"q.a-b.c": 1}}, {"values": {"q": {"a-b": {"c": 2}}}}], *[{"q": {"a-b": {"c": 2}}}] * 2),
        ([ENTRY, {"removed": ("_entry.q", "q")}], {}, {}),
        ([{"values": {"_entry.q._c": 1}}], {}, {}),
        ([{"values": {"a": 1}}, {"values": {"a": 2}, "for_s": 60}], {"a": 2}, {"a": 2}),
        ([{"values": {"a": 1}}, {"values": {"a": 2}, "for_s": 5}], {"a": 1}, {"a": 1}),
        ([{"values": {"a": 1}, "for_s": 60}, {"values": {"a": 2}, "for_s": 5}], {}, {}),
    ],
)
def test_the_values_of_older_workers_are_predicted(pushes: list[Any], before_0_4: Any, in_0_4: Any) -> None:
    deltas = (Delta(epoch, 0, **push) for epoch, push in enumerate(pushes, 1))
    store = new_store(journals_of(OPS, *deltas), journals_of(NARROW, Delta(9, 0, values={"ungranted": 1})))
    arguments = SERVICE, store.journals(SERVICE), store.trust.writers, {Period(SERVICE, 0, 5)}
    assert [values_of_old_worker(*arguments, reads_entries=reads) for reads in (False, True)] == [before_0_4, in_0_4]


def test_a_new_dict_needs_tombstones_for_the_entries_in_effect_that_it_lacks() -> None:
    values = dict.fromkeys(("q.a-b", "q.c-d", "q.plain", "r.a-b"), 1)
    store = new_store(journals_of(OPS, Delta(1, 0, values=values, removed=("q.e-f",))))
    assert tombstones(Delta(2, 0, values={"q": {"c-d": 2}}), store.assignments([SERVICE])) == ["q.a-b"]


def test_a_journal_may_predate_entries_without_the_flag_and_without_after_in_its_last_delta() -> None:
    old = journal(Delta(3, 0, after=1), Delta(4, 0))
    journals = old, replace(old, knows_entries=True), journal(Delta(3, 0, after=1))
    assert list(map(may_predate_entries, journals)) == [True, False, False]


@pytest.mark.parametrize(
    ("values", "has_pushed"),
    [
        ({"m.q": {"a-b": 1, "c": 1}, "x": 1}, True),
        ({"m": {"q": {"a-b": 1}}}, True),
        ({"m.q": {"c": 1}}, False),
        ({"m.q": "a-b"}, False),
        ({"n": {"q": {"a-b": 1}}}, False),
    ],
)
def test_entries_count_as_pushed_in_a_dict_only_at_the_given_key(values: dict[str, Any], has_pushed: bool) -> None:
    assert has_pushed_entries_as_dict(journal(Delta(1, 0, values=values)), "m.q") == has_pushed


def test_an_older_worker_skips_a_malformed_push_and_a_journal_in_a_newer_format() -> None:
    newer = replace(sign_deltas(NARROW, Delta(3, 0, values={"evil": 1})), version=3)
    store = new_store(
        journals_of(OPS, Delta(1, 0, **ENTRY), Delta("malformed", 0, values={"a": 1})),
        message(TOPICS.journal(SERVICE, NARROW.key_id), [newer]),
    )
    values = values_of_old_worker(SERVICE, store.journals(SERVICE), store.trust.writers, (), reads_entries=True)
    assert values == {"q": {"a-b": 1}}
