"""A revision counts the pushes that arrive without raising the highest epoch (W9)."""

from tars_settings.protocol.journal import Delta
from tars_settings.protocol.writing.scope_revision import current_revision, epoch_of, unseen_epochs
from tests.simulator.fleet import COLLEAGUE, OPS
from tests.simulator.world import SERVICE, START_UNIX_S
from tests.support.journals import journals_of, new_store


def test_a_reader_of_one_push_has_not_seen_another_with_the_same_epoch():
    first = journals_of(OPS, Delta(1, START_UNIX_S, values={"a": 1}))
    second = journals_of(COLLEAGUE, Delta(1, START_UNIX_S, values={"a": 2}))
    seen = current_revision(new_store(first).journals(SERVICE))
    journals = new_store(first, second).journals(SERVICE)
    assert current_revision(journals) > seen
    assert unseen_epochs(journals, seen) == {1}
    assert unseen_epochs(journals, current_revision(journals)) == set()


def test_a_revision_maps_to_the_highest_epoch_of_its_time() -> None:
    journals = new_store(*(journals_of(key, Delta(5, 0, values={"a": 1})) for key in (OPS, COLLEAGUE))).journals(
        SERVICE
    )
    revision = current_revision(journals)
    assert [epoch_of(journals, number) for number in (4, 5, revision, revision + 1)] == [4, 5, 5, revision + 1]
