"""When each thread runs: a seed chooses the slow threads, and the lines of the library at which they pause.

A seed fixes the lines and their pauses. The system and the broker still have a say in the order, so a seed makes a
failure likely to repeat, but not certain.
"""

import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from contextlib import contextmanager
from pathlib import Path
from random import Random
from types import FrameType
from typing import Any, NamedTuple

import tars_settings

PACKAGE = f"{Path(tars_settings.__file__).parent}/"
MAX_DELAYS_S = (0.02, 0.15)
"""How late an action may begin: with its rival, or at any point of its rival's course."""
MAX_WORK_S = 0.03
MAX_PAUSES_PER_LINE = 3
"""Without a limit, a line in a loop would hold its thread until the library's own timeouts expire."""

Action = Callable[[], Any]


class Pace(NamedTuple):
    share_of_lines: float
    max_pause_s: float


PACES = (Pace(0, 0), Pace(0, 0), Pace(0.01, 0.05), Pace(0.03, 0.015), Pace(0.1, 0.004))
"""Each thread draws its own. A race needs a fast thread to overtake a slow one, so many threads never pause."""
AFTER_WAKING = Pace(0.5, 0.02)
"""For a slow thread that has just woken others, which then see whatever it has not finished."""
WAKING_FUNCTIONS = ("notify", "wake")


class Place(NamedTuple):
    thread: str
    line: str
    """Such as `live/live.py:20`."""
    has_woken_others: bool = False


class Pauses:
    """The pauses of one race."""

    def __init__(self, seed: str) -> None:
        self._seed = seed
        self._planned_s: dict[Place, float] = {}
        self._visits = Counter[Place]()

    def visit(self, place: Place) -> float:
        """Return for how many seconds a thread pauses."""
        if place not in self._planned_s:
            self._planned_s[place] = self._plan(place)
        self._visits[place] += 1
        return self._planned_s[place] if self._visits[place] <= MAX_PAUSES_PER_LINE else 0

    def _plan(self, place: Place) -> float:
        pace = Random(f"{self._seed} {place.thread}").choice(PACES)
        if pace.share_of_lines and place.has_woken_others:
            pace = AFTER_WAKING
        random = Random(f"{self._seed} {place}")
        return random.uniform(0, pace.max_pause_s) if random.random() < pace.share_of_lines else 0


class Schedule:
    """Runs actions one after the other, without pauses. `RandomSchedule` lets them race."""

    def __init__(self, seed: str) -> None:
        self.random = Random(seed)
        """For the choices of a scenario. Only its own thread may draw from it, or the seed would not fix them."""

    def race(self, *actions: Action) -> list[Any]:
        """Run the actions, and return their results. Raises what the first failed one has raised."""
        return [action() for action in actions]

    def work(self) -> None:
        """Take the time that the application needs to validate or load a value."""


class RandomSchedule(Schedule):
    """Runs each action in a thread, and meanwhile pauses all threads in some *folders* of the library."""

    def __init__(self, seed: str, folders: tuple[str, ...]) -> None:
        super().__init__(seed)
        self._folders = tuple(PACKAGE + folder for folder in folders)
        self._pauses: Pauses | None = None
        self._work_s = 0.0

    @contextmanager
    def tracing(self) -> Iterator[None]:
        """Take control of the threads that start inside the block."""
        previous = threading.gettrace()
        threading.settrace(self._trace_call)
        try:
            yield
        finally:
            threading.settrace(previous)

    def race(self, *actions: Action) -> list[Any]:
        self._pauses = Pauses(self.random.randbytes(8).hex())
        self._work_s = self.random.choice([0, self.random.uniform(0, MAX_WORK_S)])
        max_delay_s = self.random.choice(MAX_DELAYS_S)
        try:
            outcomes = []
            for number, action in enumerate(actions):
                outcomes.append(start_thread(f"action-{number}", action, self.random.uniform(0, max_delay_s)))
            for outcome in outcomes:
                outcome.exception()  # Wait for all, so that none still runs while the scenario cleans up.
            return [outcome.result() for outcome in outcomes]
        finally:
            self._pauses, self._work_s = None, 0

    def work(self) -> None:
        if self._work_s:
            time.sleep(self._work_s)

    def _trace_call(self, frame: FrameType, _event: str, _argument: object) -> Callable[..., Any] | None:
        return self._trace_line if frame.f_code.co_filename.startswith(self._folders) else None

    def _trace_line(self, frame: FrameType, event: str, _argument: object) -> Callable[..., Any]:
        pauses = self._pauses
        if pauses is None:
            return self._trace_line
        if event == "line":
            pause_s = pauses.visit(locate(frame))
        elif event == "return" and frame.f_code.co_name in WAKING_FUNCTIONS:
            pause_s = pauses.visit(locate(frame.f_back)._replace(has_woken_others=True))
        else:
            pause_s = 0
        if pause_s:
            time.sleep(pause_s)
        return self._trace_line


def locate(frame: FrameType) -> Place:
    file = frame.f_code.co_filename.removeprefix(PACKAGE)
    return Place(threading.current_thread().name, f"{file}:{frame.f_lineno}")


def start_thread(name: str, action: Action, delay_s: float = 0) -> Future[Any]:
    """Run an action in a thread. Unlike an executor's, the thread cannot keep the process alive if it hangs."""
    outcome = Future[Any]()

    def run() -> None:
        time.sleep(delay_s)
        try:
            outcome.set_result(action())
        except BaseException as error:
            outcome.set_exception(error)

    threading.Thread(target=run, name=name, daemon=True).start()
    return outcome
