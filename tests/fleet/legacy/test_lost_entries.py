"""An operator before version 0.4.0 can overwrite dict entries that it does not see (PROTOCOL rule K3)."""

from typing import Any

import pytest

from tars_settings.fleet.legacy.lost_entries import find_lost_entries
from tars_settings.protocol.journal import Delta
from tests.simulator.fleet import COLLEAGUE, OPS
from tests.support.journals import journals_of, new_store

FIRST = Delta(1, 1, values={"b": {"x-y": 1}})
ENTRY = Delta(2, 2, values={"b.x-y": 2})


def blind(value: Any, **fields: Any) -> Delta:
    return Delta(3, 3, values={"b": value}, **fields)


@pytest.mark.parametrize(
    ("newer", "older", "lost"),
    [
        ([ENTRY], blind({"c": 1}), "b.x-y"),
        ([ENTRY], blind({"x-y": 1}), "b.x-y"),
        ([Delta(2, 2, values={"b.x-y": 2, "b.y-z": 2})], blind({"c": 1}), "b.x-y and 1 more"),
        ([Delta(2, 2, removed=("b.x-y",))], blind({"x-y": 1}), "b.x-y"),
        ([Delta(2, 2, removed=("b.x-y",))], blind({"c": 1}), ""),
        ([ENTRY], blind({"x-y": 2}), ""),
        ([ENTRY], blind({"x-y": 5}), ""),
        ([ENTRY], blind(None), ""),
        ([ENTRY], blind({"c": 1}, for_s=60), ""),
        ([ENTRY], blind({"c": 1}, after=2), ""),
        ([ENTRY, Delta(4, 4, values={"b.x-y": 2})], blind({"c": 1}), ""),
        ([Delta(2, 2, values={"b.e": 2, "a.x-y": 2})], blind({"c": 1}), ""),
    ],
)
def test_an_entry_is_lost_if_a_dict_reverts_it_unknowingly(newer: list[Delta], older: Delta, lost: str) -> None:
    problems = find_lost_entries(new_store(journals_of(OPS, FIRST, *newer), journals_of(COLLEAGUE, older)))
    assert [text.partition("cannot see ")[2].partition(", and has")[0] for text in problems] == ([lost] if lost else [])
