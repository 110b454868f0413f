"""Taking over the pushes of a writer (X1)."""

from msgspec.structs import replace

from tars_settings.protocol.journal import Delta
from tars_settings.protocol.writing.re_signing import NO_TAKEOVER, Takeover, take_over
from tests.simulator.fleet import COLLEAGUE, LEAVER, NARROW, OPS, WRITERS
from tests.simulator.world import SERVICE
from tests.support.journals import Message, journals_of, new_store


def takeover_of(*messages: Message, grants: tuple[str, ...] = ()) -> Takeover:
    return take_over(new_store(*messages), SERVICE, WRITERS[2], replace(WRITERS[2], grants=grants), OPS.key_id)


def test_only_pushes_that_lose_their_grant_are_copied_and_they_keep_their_epochs() -> None:
    pushes = Delta(1, 0, values={"a": 1}), Delta(2, 0, values={"b": 2})
    own = journals_of(LEAVER, *pushes, complete_since=1)
    takeover = takeover_of(own, grants=(f"{SERVICE}.a",))
    assert (list(takeover.deltas.values()), takeover.complete_since) == ([replace(pushes[1], signers=("leaver",))], 1)
    assert takeover_of(own, grants=(SERVICE,)) == NO_TAKEOVER


def test_a_push_that_shares_its_epoch_is_repeated_with_the_later_values_below_its_keys() -> None:
    takeover = takeover_of(
        journals_of(LEAVER, Delta(1, 0, values={"a": {"x": 1}})),
        journals_of(COLLEAGUE, Delta(1, 0, values={"b": 1}), Delta(2, 0, values={"a.x": 2})),
        journals_of(OPS, Delta(3, 0, values={"a.y": 3, "c": 3})),
    )
    assert [(delta.epoch, delta.values, delta.signers) for delta in takeover.deltas.values()] == [
        (4, {"a": {"x": 1}}, ("leaver",)),
        (5, {"a.x": 2}, ("colleague",)),
        (6, {"a.y": 3}, ()),
    ]
    assert takeover.complete_since == 6


def test_a_repeated_push_stays_before_a_later_temporary_override_of_its_dict() -> None:
    takeover = takeover_of(
        journals_of(LEAVER, Delta(1, 0, values={"a.x": 5})),
        journals_of(COLLEAGUE, Delta(1, 0, values={"b": 1}), Delta(2, 7, values={"a": {"x": 0}}, for_s=600)),
    )
    assert [(delta.epoch, delta.values, delta.at, delta.for_s) for delta in takeover.deltas.values()] == [
        (3, {"a.x": 5}, 0, 0),
        (4, {"a": {"x": 0}}, 7, 600),
    ]


def test_a_tombstone_and_its_value_are_not_copied_once_their_dict_is_replaced() -> None:
    own = journals_of(LEAVER, Delta(1, 0, values={"a.x": 1, "b": 1}), Delta(2, 0, removed=("a.x",)))
    for for_s, keys, since in ((0, [("b",)], 3), (60, [("a.x", "b"), ("a.x",)], 0)):
        takeover = takeover_of(own, journals_of(COLLEAGUE, Delta(3, 0, values={"a": {}}, for_s=for_s)))
        assert ([delta.keys for delta in takeover.deltas.values()], takeover.complete_since) == (keys, since)


def test_a_takeover_does_not_authorise_a_push_that_its_writer_was_never_granted() -> None:
    store = new_store(journals_of(NARROW, Delta(1, 0, values={"evil": 1}), Delta(2, 0, values={"ungranted": 1})))
    takeover = take_over(store, SERVICE, WRITERS[3], replace(WRITERS[3], grants=()), OPS.key_id)
    assert [delta.values for delta in takeover.deltas.values()] == [{"evil": 1}]


def test_a_repeated_push_does_not_take_a_revision_that_the_writer_has_used() -> None:
    own = journals_of(LEAVER, *(Delta(epoch, 0, values={"a": epoch}) for epoch in (1, 2, 3)))
    takeover = takeover_of(own, journals_of(OPS, Delta(1, 0, values={"b": 1})))
    assert [(delta.epoch, delta.values) for delta in takeover.deltas.values()] == [(4, {"a": 3})]


def test_a_repeated_push_does_not_follow_an_epoch_that_is_far_ahead() -> None:
    own = journals_of(LEAVER, Delta(2**30, 0, values={"a": 1}))
    takeover = takeover_of(own, journals_of(OPS, Delta(1, 0, values={"b": 1})))
    assert [(delta.epoch, delta.values) for delta in takeover.deltas.values()] == [(2, {"a": 1})]
