from pathlib import Path
from random import Random

import pytest

from tars_settings.fleet.history.past_pushes import group_pushes, list_assignments
from tars_settings.protocol.events import Connected, Now, SettingsChanged, TimerElapsed
from tars_settings.protocol.gossip.peer import Peer
from tars_settings.protocol.journal import Delta
from tars_settings.protocol.names import Topics, scopes_above
from tars_settings.protocol.temporary import TemporaryValues
from tests.simulator.fleet import OPS, sign_deltas
from tests.simulator.world import SERVICE, TOPICS
from tests.support.journals import message, new_store
from tests.support.stored_fleets import START_UNIX_S, StoredFleet


def test_a_temporary_value_ends_also_if_another_event_is_handled_at_that_moment(tmp_path: Path) -> None:
    fleet = StoredFleet(tmp_path)
    fleet.push("stt-worker", {"vad_threshold": 0.9}, for_s=5)
    peer = Peer(fleet.key, Topics("system/config"), scopes_above("stt-worker@pi-3"), Random(1))
    peer.load(fleet.replica.load(), Now(0, START_UNIX_S + 1))
    peer.handle(Connected(), Now(0, START_UNIX_S + 1))
    effects = peer.handle(TimerElapsed(), Now(5, START_UNIX_S + 6))  # Catching up ends too.
    assert SettingsChanged() in effects
    assert [assignment.is_ended for assignment in peer.assignments(peer.store.scopes)] == [True]


STORE = new_store(
    message(TOPICS.journal(SERVICE, OPS.key_id), [sign_deltas(OPS, Delta(1, START_UNIX_S, values={"a": 1}, for_s=60))])
)


def has_ended(values: TemporaryValues, now: Now) -> bool:
    values.track(STORE, now)
    values.end(now)
    return bool(values.ended)


def test_a_value_that_has_ended_does_not_begin_again_when_the_clock_is_set_back() -> None:
    values = TemporaryValues()
    assert has_ended(values, Now(0, START_UNIX_S + 60))
    assert has_ended(values, Now(1, START_UNIX_S))


def test_a_value_has_ended_early_if_the_clock_was_ahead_and_is_right_again() -> None:
    values = TemporaryValues()
    assert has_ended(values, Now(0, START_UNIX_S + 7200))
    assert not values.end(Now(1, START_UNIX_S + 1)), "it ends only once"
    assert values.ended_early == values.ended
    assert not values.end(Now(60, START_UNIX_S + 60))
    assert values.ended_early == set()


def test_a_value_ends_earlier_and_not_later_if_the_clock_is_set_back_before_a_restart() -> None:
    values, values_after_restart = TemporaryValues(), TemporaryValues()
    assert not has_ended(values, Now(0, START_UNIX_S + 20))
    now = Now(0, START_UNIX_S - 40)
    values_after_restart.load(values.encode(SERVICE), now)
    assert has_ended(values_after_restart, now)


def test_two_pushes_of_one_second_with_one_key_stay_two_pushes() -> None:
    """Two hosts have pushed at the same moment, so both pushes have one epoch."""
    pushes = Delta(7, START_UNIX_S, values={"a": 1}, for_s=8), Delta(7, START_UNIX_S, values={"b": 2}, for_s=600)
    topic = TOPICS.journal(SERVICE, OPS.key_id)
    store = new_store(message(topic, [sign_deltas(OPS, push) for push in pushes]))
    pushes = group_pushes(list_assignments(store, SERVICE, ()), {})
    assert sorted((push.for_s, push.values) for push in pushes) == [(8, {"a": 1}), (600, {"b": 2})]


YEAR_S = 365 * 86400


def restart(*, arrival_unix_s: int, boot_unix_s: int) -> TemporaryValues:
    """Return the values of a process that starts at 0 on the monotonic clock. An earlier one has received the push."""
    before, values = TemporaryValues(), TemporaryValues()
    has_ended(before, Now(0, arrival_unix_s))
    values.load(before.encode(SERVICE), Now(0, boot_unix_s))
    has_ended(values, Now(0, boot_unix_s))
    return values


@pytest.mark.parametrize(("arrival_skew_s", "boot_skew_s"), [(0, -YEAR_S), (0, YEAR_S), (YEAR_S, 0)])
def test_a_value_that_a_wrong_clock_drops_at_a_restart_has_ended_early(arrival_skew_s: int, boot_skew_s: int) -> None:
    values = restart(arrival_unix_s=START_UNIX_S + arrival_skew_s, boot_unix_s=START_UNIX_S + 10 + boot_skew_s)
    values.end(Now(5, START_UNIX_S + 15))
    assert values.ended_early == values.ended != set()


def test_a_timer_ends_the_report_of_an_early_expiry_with_the_ttl() -> None:
    values = restart(arrival_unix_s=START_UNIX_S, boot_unix_s=START_UNIX_S - YEAR_S)
    values.end(Now(5, START_UNIX_S + 15))
    assert values.next_expiry_s <= 50
    values.end(Now(values.next_expiry_s, START_UNIX_S + 10 + values.next_expiry_s))
    assert values.ended_early == set()


@pytest.mark.parametrize("skew_s", [-YEAR_S, -90, -30, -1, 0, 30])
@pytest.mark.parametrize("down_s", [0, 10, 59, 70, 3600])
def test_a_value_does_not_end_early_after_a_restart_with_a_steady_clock(skew_s: int, down_s: int) -> None:
    boot_unix_s = START_UNIX_S + skew_s + down_s
    values = restart(arrival_unix_s=START_UNIX_S + skew_s, boot_unix_s=boot_unix_s)
    for now_s in range(200):
        values.end(Now(now_s, boot_unix_s + now_s - 0.001))  # The two clocks are not read at the same instant.
        assert values.ended_early == set()
    assert values.ended


def test_a_value_that_expired_before_a_start_with_a_wrong_clock_has_not_ended_early() -> None:
    values = restart(arrival_unix_s=START_UNIX_S, boot_unix_s=START_UNIX_S - YEAR_S)
    assert values.ended_early == set()
    values.end(Now(5, START_UNIX_S + 100))
    assert values.ended_early == set()


def test_a_value_whose_ttl_has_elapsed_since_the_restart_has_not_ended_early_if_the_clock_is_set_back() -> None:
    values = restart(arrival_unix_s=START_UNIX_S, boot_unix_s=START_UNIX_S + 10)
    values.end(Now(60, START_UNIX_S + 70))
    values.end(Now(61, START_UNIX_S + 20))
    assert values.ended_early == set()
