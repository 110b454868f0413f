"""What the manual promises in the cases of `faults.py`."""

import pytest

from tests.model.loads.faults import Fault
from tests.model.loads.history import ENDLESS_S, Event, History, Host, Load, Restart
from tests.model.loads.trial import play


@pytest.mark.xfail(reason=Fault.EARLY_PASS.value, raises=AssertionError)
def test_a_value_that_the_only_canary_has_not_begun_to_load_is_not_promoted():
    # The new process joins at 25 seconds, the wait ends at 26, and the load begins at 27.
    host = Host("a", (Load(1, fails=True),), restart=Restart(callback_s=1, exit_after_s=1, down_s=23), startup_s=2)
    assert play(History((host,))).verdict not in ("promoted", Fault.EARLY_PASS)


@pytest.mark.xfail(reason=Fault.LATE_ABORT.value, raises=AssertionError)
def test_a_crash_of_an_additional_process_aborts_at_once():
    host = Host("a", (Load(0), Load(1, fails=True)))
    assert play(History((host,), (Event(1, "start", "a"),), bake_s=12)).at_s == 2


@pytest.mark.xfail(reason=Fault.UNSEEN_LOAD.value, raises=AssertionError)
def test_a_new_process_is_not_awaited_once_its_host_has_loaded_at_once():
    host = Host("a", (Load(0), Load(ENDLESS_S)))
    assert play(History((host,), (Event(1, "start", "a"),))).verdict == "promoted"


@pytest.mark.xfail(reason=Fault.NAME_TAKEOVER.value, raises=AssertionError)
def test_a_pool_of_two_has_twenty_seconds_to_replace_its_first_process():
    events = (Event(1, "stop", "a"), Event(14, "start", "a"))
    assert play(History((Host("a", processes=2),), events)).verdict == "promoted"
