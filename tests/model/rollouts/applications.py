"""The applications that a rollout reaches, and the faults that the test inflicts on them."""

import math
import os
from asyncio import CancelledError
from contextlib import suppress
from dataclasses import dataclass, field
from enum import Enum, auto
from unittest.mock import patch

from tars_settings import Live, Settings, SettingsConfigDict
from tests.support.faulty_links import FaultyLink, newest_link
from tests.support.pools import add_process
from tests.support.worker_mishaps import exit_without_closing, react_at_once, take_first_name

DEFAULTS = {"rate": 1, "size": 2}
LOCAL_VALUE = 3
POOL_SIZE = 2
CRASH_LOOP_CLEARS_S = 600


class App(Settings, service="app", env_prefix="MODEL_"):
    rate: int = DEFAULTS["rate"]
    size: int = DEFAULTS["size"]


class AppWithoutQueries(App):
    model_config = SettingsConfigDict(answers=False)


class Kind(Enum):
    PLAIN = auto()
    TAKES_NO_QUERIES = auto()
    OVERRIDES_LOCALLY = auto()
    """Its environment sets every key, so it never holds a pushed value."""
    STARTS_LATER = auto()
    POOL = auto()
    """It has child processes, which are workers too. They start after it, and stop before it."""
    IN_BOTH_GROUPS = auto()
    REACTS_TO_CHANGES = auto()
    """It does one successful unit of work at the moment that its values change."""


class Fault(Enum):
    """What can happen to an application. A fault that is impossible in its present state does nothing."""

    CRASH = auto()
    """An uncaught exception."""
    KILL = auto()
    """The process vanishes, and the broker notices."""
    EXIT = auto()
    CANCEL = auto()
    """Its task is cancelled, which leaves the exit unconfirmed."""
    EXIT_WITHOUT_CLOSING = auto()
    OVERLAPPING_RESTART = auto()
    """A new process starts before the old one exits, and then takes its name."""
    RUN_JOB = auto()
    """Another process of the host joins, and exits cleanly."""
    HANG = auto()
    """The process or its link stops, and the broker does not notice."""
    GO_SILENT = auto()
    """It still acknowledges pushes, but responds to no query."""
    LOSE_ONE_QUERY = auto()
    RETURN = auto()
    """It starts, or recovers from a hang or from silence."""
    REPORT_PROBLEM = auto()
    CLEAR_PROBLEM = auto()
    WORK_SUCCEEDS = auto()
    """Each of its processes does one unit of work."""
    WORK_FAILS = auto()
    CHILD_EXITS = auto()
    CHILD_CRASHES = auto()
    CHILD_IS_KILLED = auto()
    CHILD_NEVER_CLOSES = auto()
    CHILD_STARTS = auto()
    """A pool replaces one of its missing processes."""
    CHILD_HANDS_OVER = auto()
    """A process exits cleanly after its replacement has started, so the replacement has another number."""


UNCLEAN_DEPARTURES = (Fault.CRASH, Fault.KILL, Fault.CANCEL, Fault.EXIT_WITHOUT_CLOSING)
DEPARTURES = (*UNCLEAN_DEPARTURES, Fault.EXIT)
CHILD_DEPARTURES = {
    Fault.CHILD_CRASHES: Fault.CRASH,
    Fault.CHILD_IS_KILLED: Fault.KILL,
    Fault.CHILD_EXITS: Fault.EXIT,
    Fault.CHILD_NEVER_CLOSES: Fault.EXIT_WITHOUT_CLOSING,
}
WORK = (Fault.WORK_SUCCEEDS, Fault.WORK_FAILS)
CHILD_FAILURES = (Fault.CHILD_CRASHES, Fault.CHILD_IS_KILLED, Fault.CHILD_NEVER_CLOSES)


@dataclass
class Child:
    live: Live
    link: FaultyLink


@dataclass(eq=False)
class Application:
    name: str
    group: str
    kind: Kind
    live: Live | None = None
    link: FaultyLink | None = None
    has_problem: bool = False
    has_failed: bool = False
    """Whether it is down after a crash or a kill."""
    failures_in_a_row: int = 0
    uptime_s: int = 0
    children: list[Child] = field(default_factory=list)
    reactions: list[App] = field(default_factory=list)
    """The settings to which its present process has reacted."""
    workers_with_counts: list[Live] = field(default_factory=list)
    """The processes that have ever done work, including those that have ended."""

    def __repr__(self):
        return self.name

    @property
    def groups(self):
        """In the order of a rollout's stages."""
        return ["west", "east"] if self.kind is Kind.IN_BOTH_GROUPS else [self.group]

    def is_in_any(self, groups):
        return not set(self.groups).isdisjoint(groups)

    @property
    def is_running(self):
        return self.live is not None

    @property
    def is_hung(self):
        return self.is_running and self.link.is_frozen

    @property
    def is_responsive(self):
        return self.is_running and not self.is_hung and self.link.queries_to_lose < math.inf

    @property
    def may_report_crash_loop(self):
        return self.is_running and self.failures_in_a_row >= 2 and self.uptime_s <= CRASH_LOOP_CLEARS_S

    @property
    def takes_queries(self):
        return self.kind is not Kind.TAKES_NO_QUERIES

    @property
    def follows_pushes(self):
        return self.kind is not Kind.OVERRIDES_LOCALLY

    @property
    def lacks_children(self):
        return self.kind is Kind.POOL and len(self.children) < POOL_SIZE

    @property
    def processes(self):
        return [self.live, *(child.live for child in self.children)] if self.is_running else []

    @property
    def counts_work(self):
        """Whether one of its running processes has done work, and would say so in a response."""
        return self.takes_queries and any(live in self.workers_with_counts for live in self.processes)

    def read(self, key):
        """Return the value in the application's own object."""
        return getattr(self.live.current, key)

    def read_children(self, key):
        return [getattr(child.live.current, key) for child in self.children]

    def can_suffer(self, fault):
        if not self.is_running:
            return fault is Fault.RETURN
        if self.is_hung:
            return fault in (Fault.RETURN, Fault.KILL)
        match fault:
            case Fault.RETURN:
                return not self.is_responsive
            case Fault.GO_SILENT | Fault.LOSE_ONE_QUERY:
                return self.takes_queries and self.is_responsive
            case Fault.REPORT_PROBLEM | Fault.CLEAR_PROBLEM:
                return self.has_problem == (fault is Fault.CLEAR_PROBLEM)
            case Fault.OVERLAPPING_RESTART | Fault.RUN_JOB:
                return self.kind is Kind.PLAIN and not self.has_problem
            case Fault.CHILD_STARTS:
                return self.lacks_children
            case _ if fault in (*CHILD_DEPARTURES, Fault.CHILD_HANDS_OVER):
                return bool(self.children)
        return True

    def suffer(self, fault, fleet):
        """Block until everything that the fault causes has reached the operators."""
        match fault:
            case _ if fault in DEPARTURES:
                self._leave(fault, fleet)
            case _ if fault in CHILD_DEPARTURES:
                _stop(self.children.pop(), CHILD_DEPARTURES[fault])
            case Fault.CHILD_STARTS | Fault.CHILD_HANDS_OVER:
                self._start_child(fleet, hands_over=fault is Fault.CHILD_HANDS_OVER)
            case Fault.OVERLAPPING_RESTART | Fault.RUN_JOB:
                self._run_second_process(fleet, is_job=fault is Fault.RUN_JOB)
            case _ if fault in WORK:
                self._work(has_failed=fault is Fault.WORK_FAILS)
            case Fault.HANG:
                self.link.freeze()
            case Fault.GO_SILENT | Fault.LOSE_ONE_QUERY:
                self.link.queries_to_lose = math.inf if fault is Fault.GO_SILENT else 1
            case Fault.RETURN:
                self._return(fleet)
            case Fault.REPORT_PROBLEM | Fault.CLEAR_PROBLEM:
                self.has_problem = fault is Fault.REPORT_PROBLEM
                self.live.set_problem("errors", "requests fail" if self.has_problem else None)
        fleet.settle()

    def _return(self, fleet):
        if self.is_running:
            self.link.queries_to_lose = 0
            self.link.thaw()
        else:
            self._start(fleet)

    def _work(self, *, has_failed):
        self.workers_with_counts += self.processes
        for live in self.processes:
            with suppress(TimeoutError), live.track("requests"):
                if has_failed:
                    raise TimeoutError

    def _react(self):
        self.workers_with_counts.append(self.live)
        with self.live.track("requests"):
            self.reactions.append(self.live.current)

    def _start(self, fleet):
        variables = {} if self.follows_pushes else {f"MODEL_{key.upper()}": str(LOCAL_VALUE) for key in DEFAULTS}
        model = App if self.takes_queries else AppWithoutQueries
        with patch.dict(os.environ, variables):
            self.live = fleet.join(model, instance=self.name, groups=self.groups)
        self.link, self.has_failed, self.reactions = newest_link(fleet), False, []
        self.uptime_s = 0
        if self.kind is Kind.REACTS_TO_CHANGES:
            react_at_once(self.live, self._react)
        while self.lacks_children:
            self._start_child(fleet)

    def _start_child(self, fleet, *, hands_over=False):
        live = add_process(fleet, App, self.name, [self.group])
        self.children.append(Child(live, newest_link(fleet)))
        if hands_over:
            _stop(self.children.pop(0), Fault.EXIT)

    def _run_second_process(self, fleet, *, is_job):
        second = add_process(fleet, App, self.name, [self.group])
        if is_job:
            second.close()
            return
        _stop(self, Fault.EXIT)
        fleet.settle()
        take_first_name(second)
        fleet.settle()
        self.live, self.link = second, newest_link(fleet)

    def _leave(self, fault, fleet):
        while self.children:
            _stop(self.children.pop(), fault)
            fleet.settle()
        _stop(self, fault)
        self.live, self.has_problem, self.has_failed = None, False, fault in (Fault.CRASH, Fault.KILL)
        self.failures_in_a_row = self.failures_in_a_row + 1 if self.has_failed else 0


def _stop(process, fault):
    """End an application's own process, or a child, by one of the `DEPARTURES`."""
    if fault is Fault.KILL:
        process.link.cut()
        process.link.thaw()
    if fault is Fault.EXIT_WITHOUT_CLOSING:
        exit_without_closing(process.live)
    error = {Fault.CRASH: ZeroDivisionError(), Fault.KILL: SystemExit(137), Fault.CANCEL: CancelledError()}.get(fault)
    process.live.__exit__(error and type(error), error, None)
