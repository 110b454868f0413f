"""A fleet with two canary groups, and the operations on it other than a rollout. Each one checks all applications."""

from contextlib import ExitStack, contextmanager
from itertools import count

import pytest

from tars_settings import Fleet, PushError
from tars_settings.config import PREFIX, resolve_config
from tars_settings.testing import InMemoryFleet
from tests.model.rollouts.applications import DEFAULTS, Application, Fault, Kind
from tests.model.rollouts.ledger import Ending, Ledger
from tests.support.faulty_links import faulty_links, newest_link
from tests.support.virtual_time import VirtualTime

GROUPS = {"west-1": "west", "west-2": "west", "east-1": "east", "east-2": "east", "rest-1": "rest"}
"""The group of each application. `rest` is never a canary, so only a promotion reaches it."""
REPAIR_S = 5
"""A worker that wakes up can republish an old journal. The others repair that within this time."""


class World:
    """*kinds* names the applications that are not plain. Call `close` afterwards."""

    def __init__(self, kinds):
        self.ledger = Ledger()
        self.applications = [Application(name, group, kinds.get(name, Kind.PLAIN)) for name, group in GROUPS.items()]
        self._numbers = count(100)
        self._stack = ExitStack()
        self.fleet = InMemoryFleet(manual_clock=True)
        self._time = VirtualTime(self.fleet.broker)
        self._stack.enter_context(self._time.installed())
        self._stack.enter_context(self.fleet)
        self._stack.enter_context(faulty_links(self.fleet))
        self._stack.callback(self.end_hangs)
        self._time.skip_timeouts_of(self.fleet)
        for application in self.applications:
            if application.kind is not Kind.STARTS_LATER:
                application.suffer(Fault.RETURN, self.fleet)

    def close(self):
        self._stack.close()

    def new_value(self):
        return next(self._numbers)

    @contextmanager
    def new_operator(self):
        """Yield an operator and its link. It has a host of its own, so nobody republishes what it failed to send."""
        variables = self.fleet.environment(f"operator-{next(self._numbers)}")
        variables[PREFIX + "WRITER_KEY"] = str(self.fleet.config.writer_key)
        with Fleet(resolve_config({}, variables)) as operator:
            self._time.skip_timeouts_of(operator)
            yield operator, newest_link(self.fleet)
        self.fleet.settle()

    def inflict(self, target, *faults, on_fault=lambda application, fault: None):
        """Inflict faults in turn on the application or the group named *target*."""
        for application in self.applications:
            if target not in (application.name, *application.groups):
                continue
            for fault in faults:
                if application.can_suffer(fault):
                    application.suffer(fault, self.fleet)
                    on_fault(application, fault)
        self.check()

    def push(self, key):
        value = self.new_value()
        self.fleet.push("app", {key: value}, force=True)
        self.ledger.push(key, value)
        self.check()

    def roll_back(self):
        """Roll back the service without a revision. Return whether that was allowed."""
        revisions = self.last_revisions()
        try:
            self.fleet.roll_back("app")
        except PushError:
            assert not self.ledger.must_allow_rollback(), "a rollback was refused without a reason"
            assert self.last_revisions() == revisions, "a refused rollback has published something"
            self.check()
            return False
        assert not self.ledger.must_refuse_rollback(), "a rollback ignored a rollout"
        self.ledger.roll_back()
        self.check()
        return True

    def abort(self, rollout):
        """Abort a rollout that has a stage in effect."""
        if rollout.ending is Ending.COMPLETED:
            with pytest.raises(PushError):
                self.fleet.abort_rollout("app", rollout.id)
        else:
            assert self.fleet.abort_rollout("app", rollout.id).state == "aborted"
            rollout.groups.clear()
            self.ledger.abort(rollout)
        self.check()

    def wait(self, seconds):
        """Let time pass between operations."""
        self.end_hangs()
        self.advance(seconds)
        self.check()

    def advance(self, seconds):
        self.fleet.advance(seconds)
        self._time.skip(seconds)
        self.ledger.now_s += seconds
        for application in self.applications:
            application.uptime_s += seconds

    def check(self):
        """Every application that can receive pushes holds what the ledger implies."""
        self.fleet.settle()
        for application in self.applications:
            if application.is_running and not application.is_hung:
                held = {key: application.read(key) for key in DEFAULTS}
                expected = {key: self.ledger.expected(application, key) for key in DEFAULTS}
                assert held == expected, f"{application} holds {held}, not {expected}"
                for key, value in expected.items():
                    assert set(application.read_children(key)) <= {value}, f"a child of {application} lacks {value}"

    def end_hangs(self):
        """No hang outlasts a rollout or a wait. Operators would come to count the worker as offline."""
        for application in self.applications:
            if application.is_hung:
                application.suffer(Fault.RETURN, self.fleet)
                self.advance(REPAIR_S)

    def last_revisions(self):
        return [self.fleet.last_epoch(scope) for scope in ("app", "app@west", "app@east")]
