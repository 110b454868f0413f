"""One history for each rule of `fleet/rollout/loads.py`. The bake time is 6 seconds, and `play` checks the models."""

from tars_settings.fleet.rollout.loads import find_failed_callbacks
from tars_settings.fleet.snapshot.workers import Worker
from tars_settings.protocol.status import Refusal, Status
from tests.model.loads.history import ENDLESS_S, Event, History, Host, Load, Restart
from tests.model.loads.trial import play

ENDLESS = Load(ENDLESS_S)


def failing(duration_s):
    return Load(duration_s, fails=True)


def start(at_s, host="a"):
    return Event(at_s, "start", host)


def stop(at_s, host="a"):
    return Event(at_s, "stop", host)


def roll_out(hosts, *events):
    """Return the verdict and its time."""
    outcome = play(History(tuple(hosts), events))
    return outcome.verdict, outcome.at_s


def test_an_instant_load_does_not_delay_the_stage():
    assert roll_out([Host("a")]) == ("promoted", 6)


def test_a_stage_waits_for_a_load_and_then_three_seconds_for_a_restart():
    assert roll_out([Host("a", (Load(10),))]) == ("promoted", 13)


def test_an_endless_load_aborts_twenty_seconds_after_the_bake_time():
    assert roll_out([Host("a", (ENDLESS,))]) == ("a load did not end", 26)


def test_a_process_from_before_the_stage_is_awaited_although_its_host_has_loaded():
    assert roll_out([Host("a", (Load(1), failing(10)), processes=2)]) == ("a load failed", 10)


def test_a_late_joiner_is_awaited_although_another_host_has_loaded():
    hosts = [Host("a", (Load(1),)), Host("b", (failing(10),), processes=0)]
    assert roll_out(hosts, start(2, "b")) == ("a load failed", 12)


def test_a_new_process_is_not_awaited_once_its_host_has_loaded():
    pool = Host("a", (Load(1), Load(1), ENDLESS), processes=2)
    assert roll_out([pool], stop(2), start(2)) == ("promoted", 6)


def test_the_end_of_a_first_load_passes_the_stage_at_once():
    hosts = [Host("a"), Host("b", (Load(10),), processes=0)]
    assert roll_out(hosts, start(2, "b")) == ("promoted", 12)


def test_the_first_new_process_of_a_host_gets_time_to_begin_its_load():
    hosts = [Host("a"), Host("b", (failing(1),), processes=0, startup_s=2)]
    assert roll_out(hosts, start(5, "b")) == ("a load failed", 8)


def test_later_processes_of_a_pool_get_no_such_time():
    assert roll_out([Host("a", processes=2)], stop(1), start(1), stop(5), start(5)) == ("promoted", 6)


def test_a_process_that_leaves_during_its_load_needs_a_successor():
    pool = Host("a", (ENDLESS, Load(10), Load(1)), processes=2)
    assert roll_out([pool], stop(7), start(14)) == ("promoted", 17)


def test_an_awaited_successor_gets_time_although_it_is_not_the_first_new_process():
    pool = Host("a", (ENDLESS, ENDLESS, Load(1), Load(1)), processes=2, startup_s=2)
    assert roll_out([pool], stop(1), start(1), stop(2), start(5)) == ("promoted", 8)


def test_a_process_that_leaves_during_its_load_needs_no_successor_once_its_host_has_loaded():
    hosts = [Host("a", (ENDLESS, Load(1)), processes=2), Host("b", (Load(10),))]
    assert roll_out(hosts, stop(7)) == ("promoted", 13)


def test_a_host_that_its_callback_restarts_is_awaited():
    host = Host("a", (Load(4),), restart=Restart(callback_s=5, exit_after_s=2, down_s=9))
    assert roll_out([host]) == ("promoted", 20)


def test_a_status_from_just_before_an_exit_does_not_count_as_a_load_of_the_restarted_host():
    host = Host("a", (failing(10),), restart=Restart(callback_s=5, exit_after_s=0, down_s=1))
    assert roll_out([host]) == ("a load failed", 16)


def test_a_host_that_never_returns_aborts_twenty_seconds_after_the_bake_time():
    assert roll_out([Host("a", (ENDLESS,))], stop(2)) == ("a process did not return", 26)


def test_a_host_that_has_run_no_slow_callback_is_not_awaited():
    assert roll_out([Host("a")], stop(2)) == ("a process did not return", 6)


def test_a_host_still_needs_a_successor_if_its_last_process_leaves_without_having_loaded():
    host = Host("a", (ENDLESS, failing(1)), startup_s=2)
    assert roll_out([host], start(1), stop(2), stop(2), start(10)) == ("a load failed", 13)


def test_a_pod_is_not_awaited_under_its_own_name():
    pods = [Host("a", (Load(1),), deployment="web"), Host("b", deployment="web", processes=0)]
    assert roll_out(pods, stop(2), start(2, "b")) == ("promoted", 6)


def test_an_exit_outside_the_stages_is_ignored():
    assert roll_out([Host("a")], stop(2, "rest")) == ("promoted", 6)


def test_a_lost_connection_is_no_exit():
    assert roll_out([Host("a", (Load(10),))], Event(2, "reconnect", "a")) == ("promoted", 13)


def test_a_load_of_an_earlier_stage_is_awaited_in_a_later_one():
    hosts = [Host("a"), Host("b", (failing(10),), processes=0), Host("c", group="east")]
    assert roll_out(hosts, start(8, "b")) == ("a load failed", 18)


def test_a_failure_aborts_although_the_host_had_the_same_error_before():
    assert roll_out([Host("a", (failing(2),), has_failed_before=True)]) == ("a load failed", 2)


def test_a_failure_on_an_earlier_push_does_not_abort():
    assert roll_out([Host("a", (Load(2),), has_failed_before=True)]) == ("promoted", 6)


def test_a_longer_bake_time_is_advised_unless_the_loading_process_itself_started_late():
    hosts = (Host("a"), Host("b", (ENDLESS,), processes=0), Host("c", processes=0))
    assert "Bake for longer" in play(History(hosts, (start(1, "b"), start(5, "c")))).error
    assert "started late" in play(History(hosts, (start(5, "b"),))).error


def test_a_failure_counts_once_and_only_with_both_the_scope_and_the_revision_of_a_stage():
    failed = (
        Refusal("app", 2, "load", "in another scope"),
        Refusal("app@west", 1, "load", "in another revision"),
        Refusal("app@west", 2, "load", "in a stage"),
        Refusal("app@east", 5, "load", "in a stage"),
    )
    worker = Worker("app", "a", Status("ready", failed=failed))
    notes = find_failed_callbacks([worker], {"app@west": 2, "app@east": 5})
    assert [note.message for note in notes] == ["in a stage"]
