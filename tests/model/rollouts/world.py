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

    def roll_back_group(self, group, rollout=None):
        """Roll back a group's stage of *rollout* by revision, or else its latest push. Return whether that was allowed.

        After a success, the group no longer holds the rollout's value. The exception is a stage that a promotion has
        left behind: its revision ends it, and the group inherits the value.
        """
        scope = f"app@{group}"
        revision = self.find_pushes(scope, rollout)[0].epoch if rollout else None
        rollout = rollout or self._find_latest_rollout(scope)
        has_stage = self.ledger.has_stage(rollout, group)
        is_completed = rollout.ending is Ending.COMPLETED
        revisions = self.last_revisions()
        try:
            self.fleet.roll_back(scope, revision)
        except PushError:
            assert not has_stage or (is_completed and not revision), "the rollback of a stage was refused"
            assert self.last_revisions() == revisions, "a refused rollback has published something"
            self.check()
            return False
        if has_stage:
            self.ledger.end_stage(rollout, group)
        self.check()
        if not (is_completed and has_stage and revision):
            self._require_gone(rollout, group)
        return True

    def _require_gone(self, rollout, group):
        # `roll_back` ends one stage, so a worker keeps the value if it is in the group of another stage too.
        other_groups = [other for other in rollout.groups if self.ledger.has_stage(rollout, other)]
        for application in self.applications:
            is_reachable = application.is_running and not application.is_hung
            if is_reachable and group in application.groups and not application.is_in_any(other_groups):
                held = application.read(rollout.key)
                assert held != rollout.value, f"the rollback has succeeded, but {application} still holds {held}"

    def find_pushes(self, scope, rollout):
        """Return the pushes to a scope that contain a rollout's value, oldest first."""
        return [push for push in reversed(self.fleet.history(scope)) if push.values == {rollout.key: rollout.value}]

    def _find_latest_rollout(self, scope):
        """Return the rollout whose stage the latest push to a group has started or ended."""
        values = self.fleet.history(scope)[0].values
        return next(rollout for rollout in self.ledger.rollouts if values == {rollout.key: rollout.value})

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
