"""The rate limit of rebroadcasts agrees with vectors that were calculated from the text of P9."""

from random import Random
from typing import Any

from tars_settings.protocol.gossip.bridge_rebroadcast import Stamp
from tests.vectors.files import cases


@cases("rebroadcasts", "cases")
def test_the_next_stamp(case: dict[str, Any]) -> None:
    stamp = Stamp(case["count"], case["next"], 0)
    assert stamp.wait_s(case["now"]) == case["wait_s"]
    new = stamp.advance(case["now"] + case["wait_s"], Random(1))
    assert (new.count, new.next) == (case["new_count"], case["new_next"])
