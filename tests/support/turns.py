"""Threads that push through one `Fleet`, and stop where a test says."""

import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from contextlib import contextmanager, nullcontext
from types import SimpleNamespace
from typing import Any
from unittest.mock import patch

from tars_settings import Fleet, PushResult
from tars_settings.connection.notifier import Notifier
from tars_settings.fleet.push import publisher
from tests.support.waiting import wait_until

TIMEOUT_S = 60


class HeldPush:
    """A push in a thread of its own. It stops once it has its revision, and is published only after `finish`."""

    def __init__(self, push: Callable[..., PushResult]) -> None:
        self.has_revision = threading.Event()
        self.waits = 0
        """How often it has begun to wait for its turn."""
        self._push = push
        self._may_publish = threading.Event()
        self._result = Future[PushResult]()
        self.thread = threading.Thread(target=self._run, daemon=True)

    def _run(self) -> None:
        try:
            self._result.set_result(self._push(on_progress=self._hold))
        except BaseException as error:
            self._result.set_exception(error)

    def _hold(self, _: PushResult) -> None:
        self.has_revision.set()
        assert self._may_publish.wait(TIMEOUT_S)

    def release(self) -> None:
        self._may_publish.set()

    def finish(self) -> PushResult:
        """Let the push go on, and return its result or raise its error."""
        self.release()
        return self._result.result(TIMEOUT_S)


class Turns:
    """Starts held pushes, and controls the clock on which their turns expire."""

    def __init__(self, fleet: Fleet) -> None:
        self._fleet = fleet
        self._pushes: dict[threading.Thread, HeldPush] = {}
        self._now_s = time.monotonic()

    def start(self, values: dict[str, Any], **options: Any) -> HeldPush:
        """Start a push to `app`. Return once it has a revision or waits for its turn."""
        push = HeldPush(lambda **hold: self._fleet.push("app", values, force=True, **options, **hold))
        self._pushes[push.thread] = push
        push.thread.start()
        wait_until(lambda: push.has_revision.is_set() or push.waits)
        return push

    def expire(self) -> None:
        """Let as much time pass as a turn may take."""
        notifier = self._fleet.session.client.notifier
        with notifier.lock:
            self._now_s += publisher.TIMEOUT_S
            notifier.notify()

    @contextmanager
    def installed(self) -> Iterator[None]:
        """Stop the clock, and make the lock file useless, as a stall or a read-only state directory does."""
        real_wait = Notifier.wait

        def wait(notifier: Notifier, condition: Callable[[], object], timeout_s: float | None = None) -> object:
            if "_take_turn" not in getattr(condition, "__qualname__", ""):
                return real_wait(notifier, condition, timeout_s)
            assert threading.current_thread() in self._pushes, "the test's own thread waits for a turn"
            self._pushes[threading.current_thread()].waits += 1
            start_s = self._now_s
            is_over = real_wait(notifier, lambda: condition() or self._now_s > start_s, TIMEOUT_S)
            assert is_over, "the turn never came"
            return condition()

        with (
            patch.object(publisher, "exclusive", lambda *_: nullcontext()),
            patch.object(publisher, "time", SimpleNamespace(monotonic=lambda: self._now_s)),
            patch.object(Notifier, "wait", wait),
        ):
            try:
                yield
            finally:
                for push in self._pushes.values():
                    push.release()
                for thread in self._pushes:
                    thread.join(TIMEOUT_S)
