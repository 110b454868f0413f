"""What the manual promises about a push, and the known races that may break a promise."""

import time
from collections.abc import Callable
from enum import Enum
from typing import NamedTuple

from tars_settings import PushResult
from tests.long.schedules.application import Call

TIMEOUT_S = 30


class BrokenPromiseError(AssertionError):
    def __init__(self, promise: str, evidence: object) -> None:
        super().__init__(f"{promise}: {evidence}")
        self.promise = promise


class AcceptedRace(Enum):
    """A race that is rare, and has no small cure. `judge` recognises each by its evidence."""

    SHARED_FAILURE = "a good push shares the failure of the next one, if both calls end before the worker reports"


AVOIDED_RACES = (
    "a closed run's slow validator overwrites a push to the next run",
    "the application's assignment to the joined object is lost during a push",
    "during a push, `explain` in another thread attributes the new value to the application",
    "threads queue to open a `Fleet` while the broker is silent",
)
"""These are accepted too, but no scenario provokes them, so nothing is excused in their name."""


class Verdict(NamedTuple):
    """What the operator was told about one worker, and what its application had done by then."""

    value: str
    is_applied: bool
    is_failed: bool
    held: frozenset[str]
    ended_calls: tuple[Call, ...]


def require(condition: object, promise: str, evidence: object) -> None:
    if not condition:
        raise BrokenPromiseError(promise, evidence)


def require_soon(condition: Callable[[], object], promise: str, find_evidence: Callable[[], object]) -> None:
    end_s = time.monotonic() + TIMEOUT_S
    while not condition():
        if time.monotonic() > end_s:
            raise BrokenPromiseError(promise, find_evidence())
        time.sleep(0.002)


def is_applied(result: PushResult, worker: str) -> bool:
    """Return whether the operator is told that a worker has applied a push, and that its callbacks have ended."""
    unfinished = [note.worker for note in result.notes if note.kind in ("running", "interrupted")]
    return worker in result.applied and worker not in unfinished


def is_failed(result: PushResult, worker: str) -> bool:
    return any(failure.worker == worker for failure in result.failed)


def judge(verdict: Verdict, calls: list[Call], first_values: frozenset[str]) -> AcceptedRace | None:
    """Compare a verdict with all *calls*, also those that ended after it. Raises BrokenPromiseError."""
    own_calls = [call for call in calls if verdict.value in call.values]
    ended = [call for call in own_calls if call in verdict.ended_calls]
    evidence = verdict.value, own_calls
    if verdict.is_applied:
        # A class that had not started by then must begin with the value.
        require(verdict.value in (verdict.held or first_values), "a worker holds what it has applied", verdict)
        if not own_calls:
            require(verdict.value in first_values, "a change reaches the callback", evidence)
            return None
        require(not all(call.has_failed for call in own_calls), "a push fails if its callback fails", evidence)
        require(any(not call.has_failed for call in ended), "a push waits for its callback", evidence)
    if verdict.is_failed:
        require(any(call.has_failed for call in ended), "a push fails only if its callback fails", evidence)
        if not ended[0].has_failed:
            require(ended[1].has_failed, "a push fails only if its callback fails", evidence)
            return AcceptedRace.SHARED_FAILURE
    return None
