"""The applications that a rollout reaches, and the faults that the test inflicts on them."""

import math
import os
from dataclasses import dataclass
from enum import Enum, auto
from unittest.mock import patch

from tars_settings import Live, Settings, SettingsConfigDict
from tests.support.faulty_links import FaultyLink, newest_link

DEFAULTS = {"rate": 1, "size": 2}
LOCAL_VALUE = 3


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


class Fault(Enum):
    """What can happen to an application. A fault that is impossible in its present state does nothing."""

    CRASH = auto()
    """An uncaught exception."""
    KILL = auto()
    """The process vanishes, and the broker notices."""
    EXIT = auto()
    HANG = auto()
    """The process or its link stops, and the broker does not notice."""
    GO_SILENT = auto()
    """It still acknowledges pushes, but responds to no query."""
    LOSE_ONE_QUERY = auto()
    RETURN = auto()
    """It starts, or recovers from a hang or from silence."""
    REPORT_PROBLEM = auto()
    CLEAR_PROBLEM = auto()


DEPARTURES = (Fault.CRASH, Fault.KILL, Fault.EXIT)


@dataclass(eq=False)
class Application:
    name: str
    group: str
    kind: Kind
    live: Live | None = None
    link: FaultyLink | None = None
    has_problem: bool = False

    def __repr__(self):
        return self.name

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
    def takes_queries(self):
        return self.kind is not Kind.TAKES_NO_QUERIES

    @property
    def follows_pushes(self):
        return self.kind is not Kind.OVERRIDES_LOCALLY

    def read(self, key):
        """Return the value in the application's own object."""
        return getattr(self.live.current, key)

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
            case Fault.REPORT_PROBLEM:
                return not self.has_problem
            case Fault.CLEAR_PROBLEM:
                return self.has_problem
        return True

    def suffer(self, fault, fleet):
        """Block until everything that the fault causes has reached the operators."""
        match fault:
            case Fault.CRASH:
                self._stop(ZeroDivisionError())
            case Fault.KILL:
                self.link.cut()
                self.link.thaw()
                self._stop(SystemExit(137))
            case Fault.EXIT:
                self._stop(None)
            case Fault.HANG:
                self.link.freeze()
            case Fault.GO_SILENT:
                self.link.queries_to_lose = math.inf
            case Fault.LOSE_ONE_QUERY:
                self.link.queries_to_lose = 1
            case Fault.RETURN if self.is_running:
                self.link.queries_to_lose = 0
                self.link.thaw()
            case Fault.RETURN:
                self._start(fleet)
            case Fault.REPORT_PROBLEM | Fault.CLEAR_PROBLEM:
                self.has_problem = fault is Fault.REPORT_PROBLEM
                self.live.set_problem("errors", "requests fail" if self.has_problem else None)
        fleet.settle()

    def _start(self, fleet):
        variables = {} if self.follows_pushes else {f"MODEL_{key.upper()}": str(LOCAL_VALUE) for key in DEFAULTS}
        model = App if self.takes_queries else AppWithoutQueries
        with patch.dict(os.environ, variables):
            self.live = fleet.join(model, instance=self.name, groups=[self.group])
        self.link = newest_link(fleet)

    def _stop(self, error):
        self.live.__exit__(error and type(error), error, None)
        self.live, self.has_problem = None, False
