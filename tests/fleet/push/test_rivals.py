"""Which pushes compete with a push that has no precondition."""

import pytest

from tars_settings.fleet.push.compare_and_swap import find_rivals
from tars_settings.protocol.journal import Delta
from tars_settings.testing import InMemoryFleet
from tests.support.operators import publish_deltas


@pytest.mark.parametrize(("epoch", "conflicts", "replaced"), [(4, 0, 0), (5, 1, 0), (6, 0, 1)])
def test_only_a_push_with_a_lower_revision_is_no_rival(
    tars_fleet: InMemoryFleet, epoch: int, conflicts: int, replaced: int
) -> None:
    own, other = Delta(5, 1, values={"rate": 1}), Delta(epoch, 2, values={"rate" if replaced else "volume": 2})
    tars_fleet.follow(["app"])
    publish_deltas(tars_fleet, "app", own, other)
    store = tars_fleet.snapshot().pushes.store
    rivals = find_rivals(store, "app", store.journals("app")[0].writer_id, own)
    assert (len(rivals.conflicts), len(rivals.replaced)) == (conflicts, replaced)
