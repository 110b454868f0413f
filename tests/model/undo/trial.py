"""Plays steps on a fleet and on a ledger, and compares the two.

After each step, the worker must hold the ledger's values. A history can carry out only one of the possible undos, so
the plans of all the others are judged too. A plan is only ever the result under test, and never the expectation.
"""

import math

from tars_settings import PushError
from tests.model.reference import UNSET, Entry
from tests.model.undo.limits import find_limit
from tests.model.undo.origins import UNPUBLISHED, Ledger
from tests.model.undo.site import DEFAULT_ENTRY, KEYS, expected_values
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
        """Judge the undo of a revision, and carry it out unless it is refused or needs a limit as an excuse."""
        fleet = self.site.operator(operator)
        plan = self._plan(fleet.snapshot(self.scope), number)
        if self._judge(number, plan) or plan is None:
            return
        # Under `Limit.SAME_VALUE`, a plan can push a value that a key already has. No worker would show that, but the
        # fleet and the ledger would then disagree on where the value came from.
        planned_keys = [entry.key for entry in _to_entries(plan.values, plan.unset, math.inf)]
        expected_keys = self.ledger.undo(UNPUBLISHED, number).revisions[UNPUBLISHED].keys
        if self.ledger.keys_under(*planned_keys) != self.ledger.keys_under(*expected_keys):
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
        """Return the limits that the plans need as an excuse."""
        snapshot = self.site.operator(operator).snapshot(self.scope)
        limits = set()
        for number in self.ledger.revisions:
            limits |= self._judge(number, self._plan(snapshot, number))
        return limits

    def _plan(self, snapshot, number):
        """Return the changes that would undo a revision, or None for a refusal."""
        try:
            return snapshot.plan_rollback(self.scope, number)
        except PushError:
            return None

    def _judge(self, number, plan):
        """Return the limits that a plan needs as an excuse. A refusal is right only if nothing is left to undo."""
        planned = self.ledger
        if plan is not None:
            expires = 0 if plan.for_s else math.inf
            planned = self.ledger.push(UNPUBLISHED, _to_entries(plan.values, plan.unset, expires))
        actual = expected_values(planned, self.scope)
        expected = expected_values(self.ledger.undo(UNPUBLISHED, number), self.scope)
        limits = set()
        for key in _find_differences(actual, expected):
            pushed_key = key[:1] if key == DEFAULT_ENTRY else key
            limit = find_limit(self.ledger, self.ledger.revisions[number], pushed_key, planned.value(pushed_key))
            assert limit, self._report(f"undoing {number} plans {plan or 'a refusal'}", actual, expected)
            limits.add(limit)
        return limits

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
