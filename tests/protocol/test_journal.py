"""Which journals exist side by side."""

from collections.abc import Sequence

from hypothesis import given
from hypothesis import strategies as st

from tars_settings.limits import MAX_JOURNALS
from tars_settings.protocol.journal import Delta, Journal, drop_covered, parse_journal
from tars_settings.protocol.signed_lines import SignedLine
from tests.simulator.fleet import FLEET_KEY, OPS, ROOT, WRITERS, sign_deltas
from tests.simulator.world import SERVICE
from tests.support.journals import deltas


def journal(*pushes: Delta) -> Journal:
    parsed = parse_journal(sign_deltas(OPS, *pushes), SERVICE, WRITERS[0], FLEET_KEY.fleet_id)
    assert parsed
    return parsed


journals = st.lists(deltas(), min_size=1, max_size=4).map(lambda pushes: journal(*pushes))


@given(journals, journals, journals)
def test_covering_is_transitive(a: Journal, b: Journal, c: Journal) -> None:
    assert a.covers(a)
    assert not (a.covers(b) and b.covers(c)) or a.covers(c)


@given(st.lists(journals, max_size=6), st.lists(journals, max_size=6))
def test_it_does_not_matter_when_covered_journals_are_dropped(first: list[Journal], second: list[Journal]) -> None:
    assert drop_covered((*drop_covered(first), *drop_covered(second))) == drop_covered((*second, *first))


def test_a_value_above_a_key_covers_it_and_a_temporary_value_covers_no_permanent_one() -> None:
    value = journal(Delta(1, 0, values={"b.c": 1}))
    assert journal(Delta(2, 0, removed=("b",))).covers(value)
    assert not journal(Delta(2, 0, values={"b.c.d": 1})).covers(value)
    assert not journal(Delta(2, 0, values={"b.c": 1}, for_s=60)).covers(value)


def test_of_many_journals_the_newest_stay() -> None:
    """Only a hostile writer has so many."""
    many = [journal(Delta(epoch, 0, values={f"a{epoch}": 1})) for epoch in range(1, MAX_JOURNALS + 5)]
    assert list(drop_covered(many)) == many[4:]


def test_a_journal_is_valid_only_with_the_signature_of_its_writer() -> None:
    line = sign_deltas(OPS, Delta(1, 0, values={"a": 1}))
    changed = SignedLine(line.id, line.body, {OPS.key_id: "0" * 128})
    lines: Sequence[SignedLine] = (changed, sign_deltas(ROOT, Delta(1, 0)), sign_deltas(OPS, Delta(1, 0), scope="_all"))
    assert [parse_journal(line, SERVICE, WRITERS[0], FLEET_KEY.fleet_id) for line in lines] == [None] * 3


def test_signatures_that_anybody_could_have_added_are_not_passed_on() -> None:
    line = sign_deltas(OPS, Delta(1, 0, values={"a": 1}))
    longer = SignedLine(line.id, line.body, line.signatures | {"0": "0" * 10_000})
    assert parse_journal(longer, SERVICE, WRITERS[0], FLEET_KEY.fleet_id) == journal(Delta(1, 0, values={"a": 1}))


def test_a_newer_push_without_keys_does_not_keep_a_journal() -> None:
    empty = Delta(9, 9)
    assert journal(Delta(2, 2, values={"a": 2})).covers(journal(Delta(1, 1, values={"a": 1}), empty))


def test_a_delta_omits_the_keys_that_its_value_for_an_ancestor_lacks() -> None:
    delta = Delta(1, 0, values={"a": {"x": 1}, "text": "x"}, removed=("gone",))
    keys = "a", "a.x", "other.x", "a.y", "a.x.y", "text.x", "gone.x"
    assert tuple(filter(delta.omits, keys)) == keys[3:]
