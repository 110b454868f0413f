"""The whole table of how a process leaves its name."""

import pytest

from tars_settings.live.process.ending import (
    CLEAN,
    NEVER_CLOSED,
    UNCONFIRMED,
    Ending,
    Exit,
    Message,
    Pushes,
    combine,
    plan_exit,
)
from tars_settings.storage.process_number import Record

CRASHED = Ending(Exit.CRASHED, "ValueError")
FINAL, WITHOUT_NEWS, HELD = [Message.FINAL_STATUS], [Message.FINAL_STATUS_WITHOUT_NEWS], [Message.HELD_STATUS]


@pytest.mark.parametrize(
    ("ending", "row", "record"),
    [
        (CLEAN, [FINAL, FINAL, WITHOUT_NEWS, []], Record.CLOSED),
        (UNCONFIRMED, [[], HELD, [], []], Record.CLOSED),
        (NEVER_CLOSED, [[], HELD, [], []], Record.STOPPED),
    ],
)
def test_an_exit_acknowledges_only_what_it_can_vouch_for(ending, row, record):
    for pushes, messages in zip(Pushes, row, strict=True):
        assert plan_exit(ending, pushes, is_first=True) == ([*messages, Message.OFFLINE_STATUS], record)
        assert plan_exit(ending, pushes, is_first=False) == ([*messages, Message.DELETION], record)


@pytest.mark.parametrize("pushes", Pushes)
def test_a_crash_acknowledges_nothing(pushes):
    assert plan_exit(CRASHED, pushes, is_first=True) == ([Message.OFFLINE_STATUS], Record.CRASHED)
    assert plan_exit(CRASHED, pushes, is_first=False) == ([Message.CRASH_NOTICE, Message.DELETION], Record.CRASHED)


@pytest.mark.parametrize(
    ("earlier", "row"),
    [
        (CLEAN, [CLEAN, UNCONFIRMED, NEVER_CLOSED, CRASHED]),
        (UNCONFIRMED, [UNCONFIRMED, UNCONFIRMED, NEVER_CLOSED, CRASHED]),
        (CRASHED, [UNCONFIRMED, CRASHED, CRASHED, CRASHED]),
    ],
)
def test_a_process_exits_cleanly_only_if_all_its_classes_do(earlier, row):
    assert [combine(earlier, later) for later in (CLEAN, UNCONFIRMED, NEVER_CLOSED, CRASHED)] == row
