"""Each limit is needed. Once the library is right in such a case, delete the limit, here and in the reference."""

import pytest

from tests.model.loads.history import ENDLESS_S, Event, History, Host, Load, Restart
from tests.model.loads.limits import Limit
from tests.model.loads.trial import play

LATE_SUCCESSOR = Restart(callback_s=1, exit_after_s=1, down_s=23)
"""The new process joins at 25 seconds, and the wait ends at 26."""
SECOND_PROCESS = (Event(1, "start", "a"),)
HISTORIES = {
    Limit.EARLY_PASS: History((Host("a", (Load(1, fails=True),), restart=LATE_SUCCESSOR, startup_s=2),)),
    Limit.LATE_ABORT: History((Host("a", (Load(0), Load(1, fails=True))),), SECOND_PROCESS, bake_s=12),
    Limit.UNSEEN_LOAD: History((Host("a", (Load(0), Load(ENDLESS_S))),), SECOND_PROCESS),
    Limit.NAME_TAKEOVER: History((Host("a", processes=2),), (Event(1, "stop", "a"), Event(14, "start", "a"))),
}


@pytest.mark.parametrize("limit", Limit)
def test_each_limit_is_needed(limit):
    assert play(HISTORIES[limit]).verdict is limit
