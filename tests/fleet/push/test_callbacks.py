"""What a push's result says about callbacks when workers leave, return or fall silent."""

from tars_settings.fleet.observer.observer import Departure
from tars_settings.fleet.push.callbacks import find_calls, update_calls
from tars_settings.fleet.push.handover import Handover
from tars_settings.fleet.push.result import PushResult, WorkerKey
from tars_settings.fleet.snapshot.workers import Worker
from tars_settings.protocol.status import Refusal, Status

LOAD = WorkerKey("stt@board", "", "callback load")


def test_a_process_that_has_reconnected_was_not_interrupted():
    loading = Worker("stt", "board", Status("ready", run="1", running=(Refusal("stt", 1, message=LOAD.message),)))
    lost = Departure(0.0, loading, is_clean=False, is_host_online=False)
    assert find_calls("stt", 1, [], [lost]).interrupted == (LOAD,)
    assert find_calls("stt", 1, [loading], [lost]) == ((), (LOAD,), ())


def test_a_callback_stays_running_while_its_worker_is_not_heard():
    acknowledged = PushResult("stt", 1, is_stored=True, applied=(LOAD.worker,), running=(LOAD,))
    unheard = PushResult("stt", 1, is_stored=True, offline=(LOAD.worker,))
    assert update_calls(acknowledged, unheard, Handover()).running == (LOAD,)
