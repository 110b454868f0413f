"""Steps that happen while a command in this process waits, however slow the machine is."""

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from types import SimpleNamespace
from typing import Any
from unittest.mock import patch

from tars_settings import Fleet, PushResult
from tars_settings.fleet.rollout import canaries

Step = Callable[[], object]


@contextmanager
def during_the_bake_time(*steps: Step) -> Iterator[None]:
    """Run the steps while a rollout with one canary group bakes, and then skip the rest of the bake time.

    The rollout examines its workers after each step.
    """
    remaining = list(steps)
    skipped_s = 0.0

    def wait_for_news(fleet: Fleet, _news: object, _timeout_s: float) -> None:
        nonlocal skipped_s
        if remaining:
            remaining.pop(0)()
            fleet.refresh()
        else:
            skipped_s += 3600

    clock = SimpleNamespace(monotonic=lambda: time.monotonic() + skipped_s)
    with patch.object(Fleet, "wait_for_news", wait_for_news), patch.object(canaries, "time", clock):
        yield
    assert not remaining, "the bake time ended before the last step"


@contextmanager
def once_the_push_is_stored(step: Step) -> Iterator[None]:
    """Run a step while the next push waits for acknowledgements. The push sees the effects before it times out."""
    real_publish = Fleet._publish
    remaining = [step]

    def publish(
        fleet: Fleet, *arguments: Any, on_progress: Callable[[PushResult], object], **options: Any
    ) -> PushResult:
        def follow(result: PushResult) -> None:
            on_progress(result)
            if result.is_stored and remaining:
                remaining.pop()()
                fleet.refresh()

        return real_publish(fleet, *arguments, on_progress=follow, **options)

    with patch.object(Fleet, "_publish", publish):
        yield
    assert not remaining, "no push was stored"
