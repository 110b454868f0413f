"""What can happen to a worker in this process, but cannot be caused or awaited through the public API."""

from collections.abc import Callable
from contextlib import AbstractContextManager
from typing import Any
from unittest.mock import patch

from tars_settings import Live
from tars_settings.protocol.events import Publish
from tars_settings.protocol.gossip.repair import Schedule
from tests.support.worker_internals import catch_up


def stop_completely(live: Live[Any]) -> None:
    """Shut a worker down, and wait until it has disconnected and released its name."""
    worker = live.latest_run.worker
    live.close()
    assert worker is None or worker.client.wait_until_stopped(30)


def get_last_will(live: Live[Any]) -> Publish:
    """Return the message that the broker publishes if the worker loses its connection."""
    return live.latest_run.worker.last_will()


def wait_for_subscriptions(live: Live[Any]) -> None:
    """Wait until the broker has handled everything that a worker has sent."""
    catch_up(live)


def full_disk(live: Live[Any]) -> AbstractContextManager[object]:
    """Let every attempt of a worker to save its values fail inside the block."""
    return patch.object(live.latest_run.worker, "save", side_effect=OSError(28, "No space left on device"))


def plan_without_backoff(schedule: Schedule, topic: str, now_s: float, delay_s: float = 0.0) -> None:
    """A replacement for `Schedule.plan`, with which a member repairs a topic again at once."""
    schedule._planned.setdefault(topic, (now_s, now_s + delay_s))
    schedule._next_s = None


def exit_without_closing(live: Live[Any]) -> None:
    """End a worker as the library's own `atexit` handler does."""
    live.latest_run.worker.client.close()
    assert live.latest_run.worker.client.wait_until_stopped(30)
    live.close()  # Only frees the worker's place in this process.


def take_first_name(live: Live[Any]) -> None:
    """Let an additional process take the vacant first name of its host without the usual delay."""
    worker = live.latest_run.worker
    succession = worker.process._succession
    succession._vacancy = succession._process.find_vacancy()
    succession.next_s = 0.0
    old_transport = worker.client.transport
    worker.client.wake()
    assert worker.client.notifier.wait(lambda: worker.client.transport not in (None, old_transport), 30)


def react_at_once(live: Live[Any], reaction: Callable[[], object]) -> None:
    """Run *reaction* as an application would whose thread takes over at the moment that a change wakes it."""
    notify, seen = live.latest_run.binding.notifier.notify, live.current

    def notify_and_react() -> None:
        nonlocal seen
        notify()
        if live.is_running and live.current != seen:
            seen = live.current
            reaction()

    live.latest_run.binding.notifier.notify = notify_and_react
