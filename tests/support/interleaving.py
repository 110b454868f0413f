"""Steps that happen while a command in this process waits, however slow the machine is."""

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from types import SimpleNamespace
from typing import Any
from unittest.mock import patch

from tars_settings import PushResult
from tars_settings.fleet.pipeline import PushPipeline
from tars_settings.fleet.rollout import canaries
from tars_settings.fleet.session import Session

Step = Callable[[], object]


@contextmanager
def during_the_bake_time(*steps: Step) -> Iterator[None]:
    """Run the steps while a rollout with one canary group bakes, and then skip the rest of the bake time.

    The rollout examines its workers after each step.
    """
    remaining = list(steps)
    skipped_s = 0.0

    def wait_for_news(session: Session, _news: object, _timeout_s: float) -> None:
        nonlocal skipped_s
        if remaining:
            remaining.pop(0)()
            session.refresh()
        else:
            skipped_s += 3600

    clock = SimpleNamespace(monotonic=lambda: time.monotonic() + skipped_s)
    with patch.object(Session, "wait_for_news", wait_for_news), patch.object(canaries, "time", clock):
        yield
    assert not remaining, "the bake time ended before the last step"


@contextmanager
def once_the_push_is_stored(step: Step) -> Iterator[None]:
    """Run a step while the next push waits for acknowledgements. The push sees the effects before it times out."""
    real_publish = PushPipeline.publish
    remaining = [step]

    def publish(
        pipeline: PushPipeline, *arguments: Any, on_progress: Callable[[PushResult], object], **options: Any
    ) -> PushResult:
        def follow(result: PushResult) -> None:
            on_progress(result)
            if result.is_stored and remaining:
                remaining.pop()()
                pipeline.session.refresh()

        return real_publish(pipeline, *arguments, on_progress=follow, **options)

    with patch.object(PushPipeline, "publish", publish):
        yield
    assert not remaining, "no push was stored"


@contextmanager
def once_the_push_is_planned(step: Step) -> Iterator[None]:
    """Run a step between the plan of the next push and its publication."""
    real_publish = PushPipeline.publish
    remaining = [step]

    def publish(pipeline: PushPipeline, *arguments: Any, **options: Any) -> PushResult:
        if remaining:
            remaining.pop()()
        return real_publish(pipeline, *arguments, **options)

    with patch.object(PushPipeline, "publish", publish):
        yield
    assert not remaining, "no push was planned"


@contextmanager
def once_the_rollout_waits(step: Step) -> Iterator[None]:
    """Run a step when a rollout first waits for news. Without a bake time, it has then examined its workers."""
    real_wait = Session.wait_for_news
    remaining = [step]

    def wait_for_news(session: Session, news: object, timeout_s: float) -> object:
        if remaining:
            remaining.pop()()
        return real_wait(session, news, timeout_s)

    with patch.object(Session, "wait_for_news", wait_for_news):
        yield
