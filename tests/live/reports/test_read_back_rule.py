"""When a worker reads its status back and repairs it (H9), without a broker."""

import math

import pytest
from msgspec.structs import replace

from tars_settings.live.reports.status_readback import MAX_REPAIRS, Found, StatusReadBack
from tars_settings.protocol.status import Status

OWN = Status("ready", at=1000, run="own")
WRONG = [None, Status("offline"), replace(OWN, trust=1), replace(OWN, at=999), replace(OWN, run="previous", at=900)]


def reading() -> StatusReadBack:
    rule = StatusReadBack(2, 0)
    rule.on_published(OWN, 0)
    assert not rule.poll(1.9)
    assert rule.poll(2)
    return rule


def confirmed() -> StatusReadBack:
    rule = reading()
    assert rule.on_received(OWN, retained=True) is Found.CURRENT
    assert (rule.needs_repair, rule.next_s) == (False, math.inf)
    return rule


@pytest.mark.parametrize("status", WRONG)
@pytest.mark.parametrize("retained", [True, False])
def test_a_wrong_status_is_repaired_and_read_back(status: Status | None, retained: bool) -> None:
    rule = reading() if retained else confirmed()
    rule.on_received(status, retained=retained)
    assert rule.needs_repair
    rule.on_published(OWN, 10)
    assert (rule.needs_repair, rule.next_s) == (False, 14)


def test_only_a_change_or_a_replay_causes_a_read_back() -> None:
    rule = confirmed()
    rule.on_published(replace(OWN, at=1600), 600)
    assert rule.next_s == math.inf
    rule.on_replay(700)
    assert rule.next_s == 702
    rule.on_published(replace(OWN, trust=2), 701)
    assert rule.next_s == 703


def test_a_late_echo_and_a_late_response_cause_no_repair() -> None:
    rule = reading()
    rule.on_published(replace(OWN, trust=2), 3)
    rule.on_received(OWN, retained=True)
    rule.on_received(OWN, retained=False)
    assert (rule.needs_repair, rule.next_s) == (False, 5)


def test_a_broker_that_retains_nothing_gets_a_limited_number_of_repairs() -> None:
    rule, repairs = reading(), 0
    while (now_s := rule.next_s) < 10_000:
        rule.poll(now_s)
        if rule.needs_repair:
            repairs += 1
            rule.on_published(OWN, now_s)
    assert repairs == MAX_REPAIRS
    rule.on_published(replace(OWN, at=1600), 600)
    assert rule.next_s == math.inf
    rule.on_received(Status("offline"), retained=False)
    assert rule.needs_repair


@pytest.mark.parametrize("skew_s", [-5000, 0, 5000])
def test_a_host_with_the_same_name_is_recognised_despite_clock_skew(skew_s: int) -> None:
    rule = confirmed()
    twin = Status("ready", at=OWN.at + skew_s, run="twin")
    rule.on_received(twin, retained=False)
    assert rule.needs_repair == (skew_s < 0)
    rule.on_published(OWN, 10)
    assert rule.on_received(replace(twin, at=twin.at + 1), retained=False) is Found.NAME_CLASH
    assert not rule.needs_repair


def test_nothing_is_checked_before_the_first_status():
    rule = StatusReadBack(2, 10)
    rule.on_replay(10)
    assert rule.on_received(None, retained=False) is None
    assert (rule.next_s, rule.needs_repair, rule.watch_until_s) == (math.inf, False, 510)


def test_a_replay_does_not_postpone_a_read_back():
    rule = StatusReadBack(2, 0)
    rule.on_published(OWN, 0)
    rule.on_replay(1)
    assert rule.next_s == 2


def test_a_response_may_take_twice_the_delay():
    rule = reading()
    assert (rule.poll(5.9), rule.needs_repair) == (False, False)
    assert (rule.poll(6), rule.needs_repair, rule.next_s) == (False, True, math.inf)


def test_an_unconfirmed_repair_keeps_its_delay_until_the_status_changes():
    rule = reading()
    rule.poll(6)
    rule.on_published(OWN, 6)
    rule.on_published(replace(OWN, at=1007), 7)
    assert rule.next_s == 11
    rule.on_published(replace(OWN, trust=2), 8)
    assert rule.next_s == 10


@pytest.mark.parametrize(
    ("run", "is_reading", "needs_repair"), [("own", False, False), ("own", True, True), ("old", False, True)]
)
def test_an_earlier_status_counts_as_an_echo_only_before_the_read_back(run, is_reading, needs_repair):
    rule = StatusReadBack(2, 0)
    rule.on_published(OWN, 0)
    rule.poll(2 if is_reading else 1)
    assert rule.on_received(replace(OWN, at=999, run=run), retained=False) is Found.OUTDATED
    assert (rule.needs_repair, rule.next_s < math.inf) == (needs_repair, True)


@pytest.mark.parametrize(
    ("second", "found"),
    [
        (Status("ready", at=900, run="other"), Found.OUTDATED),
        (Status("ready", at=899, run="other"), Found.OUTDATED),
        (Status("ready", at=901, run="third"), Found.OUTDATED),
        (Status("degraded", at=900, run="other"), Found.NAME_CLASH),
        (Status("ready", at=1000, run="third"), Found.NAME_CLASH),
        (Status("offline", at=2000, run="other"), Found.OFFLINE),
    ],
)
def test_another_process_is_running_if_it_advances_or_is_as_recent_as_the_first_status(second, found):
    rule = confirmed()
    rule.on_published(replace(OWN, at=1600), 600)
    rule.on_received(Status("ready", at=900, run="other"), retained=False)
    assert rule.on_received(second, retained=False) is found
