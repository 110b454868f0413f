"""A push sorts after every known push of another scope that can reach the same workers (W8)."""

import pytest

from tars_settings.protocol.journal import Delta
from tars_settings.protocol.writing.epochs import next_order, order_of
from tests.simulator.fleet import OPS
from tests.simulator.world import SERVICE, START_UNIX_S
from tests.support.journals import journals_of, new_store

GROUP = f"{SERVICE}@east"


@pytest.mark.parametrize("elapsed_s", [-60, -1, 0, 1])
@pytest.mark.parametrize("order", [0, 1000 * START_UNIX_S + 1])
def test_a_push_sorts_after_a_known_one_whatever_its_clock_says(order, elapsed_s):
    store = new_store(journals_of(OPS, Delta(1, START_UNIX_S, values={"a": 1}, order=order)))
    now_unix_s = START_UNIX_S + elapsed_s
    assert order_of(now_unix_s, next_order(store, GROUP, now_unix_s)) > order_of(START_UNIX_S, order)


def test_a_push_needs_no_order_if_its_timestamp_is_later():
    store = new_store(journals_of(OPS, Delta(1, START_UNIX_S, values={"a": 1})))
    assert next_order(store, GROUP, START_UNIX_S + 1) == 0
