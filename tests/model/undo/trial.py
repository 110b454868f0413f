"""Plays steps on a fleet and on a ledger, and compares the two.

After each step, the worker must hold the ledger's values. A history can carry out only one of the possible undos, so
the plans of all the others are judged too. A plan is only ever the result under test, and never the expectation.
"""

import math
import re

from tars_settings import PushError
from tests.model.reference import UNSET, Entry
from tests.model.undo.origins import UNPUBLISHED, Ledger
from tests.model.undo.site import KEYS, expected_values
from tests.support.effects import operation

CANCELLATION_S = 3
"""The push that cancels an override is temporary itself, and has expired after this time."""


def count_revisions(trial):
    return len(trial.ledger.revisions)


class Trial:
    def __init__(self, site, scope):
        self.site, self.scope = site, scope
        self.ledger = Ledger.empty(KEYS)
        self.steps = [f"in {scope}:"]

    @operation(count_revisions)
    def push(self, operator, changes, for_s=0):
        """*changes* has a value or `UNSET` for each dotted key."""
        values = {key: value for key, value in changes.items() if value is not UNSET}
        unset = [key for key in changes if key not in values]
        result = self.site.operator(operator).push(self.scope, values, unset=unset, for_s=for_s, force=True)
        expires = self.ledger.now + for_s if for_s else math.inf
        ledger = self.ledger.push(result.epoch, _to_entries(values, unset, expires))
        self._record(result, ledger, f"{operator} pushes {values}, unsets {unset}, for_s={for_s}")

    @operation(count_revisions)
    def undo(self, operator, number):
        """Judge the undo of a revision, and carry it out unless it is refused."""
        fleet = self.site.operator(operator)
        if self._judge(fleet.snapshot(self.scope), number) is None:
            return
        result = fleet.roll_back(self.scope, number)
        self._record(result, self.ledger.undo(result.epoch, number), f"{operator} undoes {number}")
        if self.ledger.revisions[number].is_temporary:
            self.wait(CANCELLATION_S)

    @operation(count_revisions)
    def return_to(self, operator, number):
        result = self.site.operator(operator).roll_back(self.scope, to=number)
        self._record(result, self.ledger.return_to(result.epoch, number), f"{operator} returns to {number}")

    @operation(lambda self: self.site.held_values())
    def wait(self, seconds):
        self.site.fleet.advance(seconds)
        self.ledger = self.ledger.wait(seconds)
        self.steps.append(f"{seconds} seconds pass")
        self._check_worker(self.ledger)

    def judge_every_undo(self, operator):
        """Return the revisions whose undo is refused, although some values still come from them."""
        snapshot = self.site.operator(operator).snapshot(self.scope)
        refused = [number for number in self.ledger.revisions if self._judge(snapshot, number) is None]
        return [number for number in refused if self.ledger.keys_from(number)]

    def _judge(self, snapshot, number):
        """Check the changes that would undo a revision, and return them, or None for a refusal."""
        expected = expected_values(self.ledger.undo(UNPUBLISHED, number), self.scope)
        try:
            plan = snapshot.plan_rollback(self.scope, number)
        except PushError as error:
            if expected != expected_values(self.ledger, self.scope):
                self._judge_refusal(snapshot, number, error)
            return None
        self._check_plan(plan, expected, f"undoing {number}")
        return plan

    def _judge_refusal(self, snapshot, number, error):
        """With values left to undo, only an overlap justifies a refusal. It must name a return that works."""
        advice = re.search(rf"`tars-settings rollback {self.scope} --to (\d+)`", str(error))
        assert advice, self._report(f"undoing {number} is refused without a way out: {error}", {}, {})
        assert self.ledger.is_overlapped(number), self._report(f"undoing {number} is refused needlessly", {}, {})
        target = int(advice[1])
        assert target < number
        expected = expected_values(self.ledger.return_to(UNPUBLISHED, target), self.scope)
        self._check_plan(snapshot.plan_rollback(self.scope, to=target), expected, f"returning to {target}")

    def _check_plan(self, plan, expected, action):
        planned = self.ledger.push(UNPUBLISHED, _to_entries(plan.values, plan.unset, 0 if plan.for_s else math.inf))
        actual = expected_values(planned, self.scope)
        assert actual == expected, self._report(f"{action} plans {plan}", actual, expected)

    def _record(self, result, ledger, step):
        if result.is_unchanged:
            self.steps.append(f"{step}, which publishes nothing")
        else:
            self.steps.append(f"{result.epoch}: {step}")
            self.ledger = ledger
        self._check_worker(ledger)

    def _check_worker(self, ledger):
        actual, expected = self.site.held_values(), expected_values(ledger, self.scope)
        assert actual == expected, self._report("the worker holds other values", actual, expected)

    def _report(self, problem, actual, expected):
        lines = [*self.steps, problem]
        for key in _find_differences(actual, expected):
            lines.append(f"  {'.'.join(key)} is {actual.get(key)}, and must be {expected.get(key)}")
        return "\n".join(lines)


def _find_differences(actual, expected):
    return [key for key in sorted(actual.keys() | expected.keys()) if actual.get(key) != expected.get(key)]


def _to_entries(values, unset, expires):
    changes = dict(values) | dict.fromkeys(unset, UNSET)
    return [Entry(tuple(key.split(".")), value, expires) for key, value in changes.items()]
