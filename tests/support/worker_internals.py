"""Access to a running worker where `Live` offers none. A redesign of the worker changes only this module."""

import math
import sys
import time
import traceback
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any
from weakref import WeakSet

import pytest

from tars_settings import Fleet, Live, Status
from tars_settings.connection.fork import clients
from tars_settings.live.binding.binding import Binding
from tars_settings.live.reports import query_responder
from tars_settings.live.reports.status_publisher import StatusPublisher
from tars_settings.live.run.run import Run
from tars_settings.live.start import fetch_handover
from tars_settings.live.work import shared_counts
from tars_settings.live.worker import LocalWorker
from tars_settings.protocol.crypto import Cipher
from tars_settings.protocol.events import CatchUpRequested, Disconnected
from tests.support.waiting import wait_until


def wake(live: Live[Any]) -> None:
    """Make the worker read its clock."""
    live.latest_run.worker.client.wake()


def catch_up(live: Live[Any]) -> None:
    """Block until the worker has received everything that the broker has sent so far."""
    client = live.latest_run.worker.client
    with client.notifier.lock:
        completed = client.peer.completed_catch_ups
        client.skip_backoff()
        client.hurry_until(time.monotonic() + 30)
    client.send(CatchUpRequested(()))
    assert client.notifier.wait(lambda: client.peer.completed_catch_ups != completed, 60)
    assert not client.peer.is_truncated


def reconnect(live: Live[Any]) -> None:
    """Drop the worker's connection, and block until it has begun another."""
    client = live.latest_run.worker.client
    first_transport = client.transport
    client.send(Disconnected("the network is down"))
    wait_until(lambda: client.transport not in (None, first_transport))


def reload_and_wait(live: Live[Any]) -> None:
    """Block until the worker has re-read its local sources, which `Live.reload` does in the background."""
    live._reload()


def is_read_back_finished(live: Live[Any]) -> bool:
    """Return whether the worker plans neither to check nor to repair its retained status."""
    rule = live.latest_run.worker._publisher._read_back
    return rule.next_s == math.inf and not rule.needs_repair


def record_states(monkeypatch: pytest.MonkeyPatch, record: Callable[[Any], None]) -> None:
    """Pass every new `current` of the workers that start from now on to *record*. Callbacks can skip some."""
    replace_current = Live._replace_current

    def record_and_replace(live: Live[Any], settings: Any) -> None:
        record(settings)
        replace_current(live, settings)

    monkeypatch.setattr(Live, "_replace_current", record_and_replace)


def run_before_registration(monkeypatch: pytest.MonkeyPatch, action: Callable[[], object]) -> None:
    """Call *action* whenever a handle has read the settings that a callback begins with, but has not added it yet."""
    add_callback = Run._add_callback
    monkeypatch.setattr(Run, "_add_callback", lambda *arguments: (action(), add_callback(*arguments))[1])


def run_before_publication(monkeypatch: pytest.MonkeyPatch, action: Callable[[], object]) -> None:
    """Call *action* whenever an update has changed the joined object, but nothing else."""
    publish = Binding._publish
    monkeypatch.setattr(Binding, "_publish", lambda *arguments: (action(), publish(*arguments)))


def run_during_publication(monkeypatch: pytest.MonkeyPatch, action: Callable[[], object]) -> None:
    """Call *action* whenever an update has replaced `current`, in the handles that start from now on."""
    replace_current = Live._replace_current
    monkeypatch.setattr(Live, "_replace_current", lambda *arguments: (replace_current(*arguments), action()))


def run_after_publication(monkeypatch: pytest.MonkeyPatch, action: Callable[[], object]) -> None:
    """Call *action* whenever an update has woken the application, but has not ended, as a slow log handler would."""
    monkeypatch.setattr("tars_settings.live.binding.binding.log_changes", lambda *_: action())


def run_before_next_status(monkeypatch: pytest.MonkeyPatch, action: Callable[[], object]) -> None:
    """Call *action* once, when a worker has checked its callbacks and is about to build its status."""
    build = LocalWorker.status

    def act_and_build(worker: LocalWorker) -> Status:
        monkeypatch.setattr(LocalWorker, "status", build)
        action()
        return build(worker)

    monkeypatch.setattr(LocalWorker, "status", act_and_build)


def record_statuses(monkeypatch: pytest.MonkeyPatch) -> list[Status]:
    """Return a list that gets every status that workers publish from now on, also one that is replaced at once."""
    statuses, to_message = [], StatusPublisher.to_message

    def record_and_convert(publisher: StatusPublisher, status: Status, **options: Any) -> Any:
        statuses.append(status)
        return to_message(publisher, status, **options)

    monkeypatch.setattr(StatusPublisher, "to_message", record_and_convert)
    return statuses


def hold_after_waking(monkeypatch: pytest.MonkeyPatch, live: Live[Any], until: Callable[[], object]) -> None:
    """Stop the next update as soon as it has woken the application, and let it go on when *until* holds."""
    old, notify = live.current, live.latest_run.binding.notifier.notify

    def notify_and_wait() -> None:
        notify()
        if live.current is not old:
            wait_until(until)
            monkeypatch.setattr(live.latest_run.binding.notifier, "notify", notify)

    monkeypatch.setattr(live.latest_run.binding.notifier, "notify", notify_and_wait)


def count_threads_in(function: Callable[..., Any]) -> int:
    """Return how many threads have called a function, and not yet returned from it."""
    frames = [frame for top in sys._current_frames().values() for frame, _ in traceback.walk_stack(top)]
    return sum(frame.f_code is function.__code__ for frame in frames)


def wait_for_rounds(live: Live[Any], fleet: Fleet) -> None:
    """Block until *fleet* has any status that the worker was willing to publish before this call."""
    wait_until_reported(live)
    catch_up(live)
    catch_up(live)
    fleet.refresh()


def get_cipher(live: Live[Any]) -> Cipher:
    """Return the cipher of the worker's messages."""
    return live.latest_run.worker.client.peer.store.cipher


def has_waited_after_a_crash(live: Live[Any]) -> bool:
    """Return whether the worker's start waited for the broker, because the previous process crashed."""
    return live.latest_run.worker.startup_wait_s > 0


def get_next_timer_s(live: Live[Any]) -> float:
    """Return in how many seconds the worker wakes up by itself to check its status."""
    return live.latest_run.worker.next_timer_s - live.latest_run.worker.client.runtime.clock.monotonic()


def wait_for_state(live: Live[Any], condition: Callable[[], object]) -> None:
    """Block until *condition* holds after a step of the worker."""
    live.latest_run.worker.client.notifier.wait(condition)


def wait_until_reported(live: Live[Any]) -> None:
    """Block until the worker no longer delays a report of new settings."""
    wait_for_state(live, lambda: not live.latest_run.worker.client.has_new_settings)


def forget_own_stale_starts() -> None:
    """Make `fetch` treat the stale starts of this process as those of an earlier one."""
    fetch_handover._own_stale_starts.clear()


def forget_reserved_pools(monkeypatch: pytest.MonkeyPatch) -> None:
    """Drop the shared counts that earlier tests have reserved."""
    monkeypatch.setattr(shared_counts, "_reserved", [])


def break_responses(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make workers raise an exception while they respond to a query for their values."""
    monkeypatch.setattr(query_responder, "_list_effective_values", lambda *_, **__: 1 / 0)


@contextmanager
def stop_new_workers() -> Iterator[None]:
    """After the block, stop the workers that it has started, and wait for the clients that it has closed.

    A frozen worker keeps trying to report itself after `Live.close`, and `fetch` does not wait for its thread.
    """
    earlier = WeakSet(clients)
    yield
    for client in set(clients).difference(earlier):
        if client.is_closed or isinstance(client._handler, LocalWorker):
            client.close()
            assert client.wait_until_stopped(60)
