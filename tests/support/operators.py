"""What tests need from inside an operator's session."""

import threading

from tars_settings import Fleet
from tars_settings.fleet.observer.observer import Departure, Observer
from tars_settings.fleet.push.preflight import PreflightResult
from tars_settings.fleet.push.signing import write_journal
from tars_settings.protocol.events import CatchUpRequested, TimerElapsed
from tars_settings.protocol.journal import Delta


def publish_deltas(fleet: Fleet, scope: str, *deltas: Delta) -> None:
    """Publish deltas with the given epochs and timestamps, as hosts on both sides of a partition would."""
    assert fleet.config.writer_key
    fleet.snapshot(scope)
    write_journal(fleet.session.observer, fleet.config.writer_key, scope, deltas)
    fleet.refresh()


def get_observer(fleet: Fleet) -> Observer:
    """Return the observer of an open fleet, which also has its client."""
    return fleet.session.observer


def skip_validation(monkeypatch) -> None:
    """Let pushes pass validation without `--force`."""
    monkeypatch.setattr("tars_settings.fleet.push.plan._check_schemas", lambda *_: None)
    monkeypatch.setattr("tars_settings.fleet.push.plan.preflight", lambda *_: PreflightResult())


def departures(fleet: Fleet) -> list[Departure]:
    """Return the workers that the operator has seen go offline or restart, oldest first."""
    return fleet.session.observer.departures(0.0)


def finish_an_earlier_catch_up_first(client) -> None:
    """Leave a client's next events queued until the caller waits for something, and another catch-up has ended."""
    is_holding, is_caller_waiting = threading.Event(), threading.Event()
    caller, real_wait = threading.current_thread(), client.notifier.wait

    def wait(*arguments):
        if threading.current_thread() is caller:
            is_caller_waiting.set()
        return real_wait(*arguments)

    def other_events():
        is_holding.set()
        client.notifier.notify()
        assert is_caller_waiting.wait(60)
        completed = client.peer.completed_catch_ups
        yield [CatchUpRequested(())]
        while client.peer.completed_catch_ups == completed:
            yield client.transport.poll(1) or [TimerElapsed()]
        del client._wait_for_events
        yield client.transport.poll(0.1)

    client.notifier.wait = wait
    client._wait_for_events = other_events().__next__
    client.wake()
    assert real_wait(is_holding.is_set, 60)
