"""What each scope has stored after each revision, and what a rollback must therefore leave in it.

Every pushed number is unique, so a set of numbers describes a scope. The renamed setting is left out, because the
releases that are online decide whether its two names count as one.
"""

from collections import defaultdict
from typing import NamedTuple

from tests.model.answers.releases import NEW_NAME
from tests.model.answers.values import canonical, leaves, overlap, pushed_numbers


class Revision(NamedTuple):
    epoch: int
    permanent: set[int]
    """The numbers of the scope's permanent values after this revision."""
    temporary: set[int]
    """The numbers that this revision has pushed with a TTL."""
    is_rollback: bool = False


class Revisions:
    def __init__(self, fleet):
        self._fleet = fleet
        self._by_scope = defaultdict(lambda: [Revision(0, permanent=set(), temporary=set())])

    def record(self, scope, *, is_rollback=False):
        """Call this after every command that may have pushed to a scope."""
        revision = self._observe(scope)
        if revision.epoch != self._by_scope[scope][-1].epoch:
            self._by_scope[scope].append(revision._replace(is_rollback=is_rollback))

    def check_rollback(self, rollback, objects):
        """Check a rollback that has succeeded, and is not recorded yet. *objects* are those of the applications."""
        revisions = self._by_scope[rollback.scope]
        stored = self._observe(rollback.scope).permanent
        positions = {revision.epoch: position for position, revision in enumerate(revisions)}
        if rollback.to is not None:
            assert stored == revisions[positions[rollback.to]].permanent, "--to has restored other values"
        elif rollback.epoch is None and revisions[-1].is_rollback:
            assert stored == revisions[-1].permanent, "a repeated rollback has changed a value"
        else:
            position = positions[rollback.epoch or revisions[-1].epoch]
            earlier, undone, *later = revisions[position - 1 :]
            _check_undo(stored, earlier, undone, later)
            assert undone.temporary.isdisjoint(pushed_numbers(objects)), "a cancelled value is still in use"

    def _observe(self, scope):
        epoch = self._fleet.last_epoch(scope)
        permanent, temporary = {}, set()
        for assignment in self._fleet.assignments(scope):
            if canonical(assignment.key) == NEW_NAME:
                continue
            if not assignment.for_s:
                permanent = {key: value for key, value in permanent.items() if not overlap(key, assignment.key)}
                permanent |= leaves(assignment.key, assignment.value)
            elif assignment.epoch == epoch:
                temporary |= pushed_numbers(assignment.value)
        return Revision(epoch, pushed_numbers(permanent), temporary)


def _check_undo(stored, earlier, undone, later):
    """The latest revision must be undone exactly. For an older one, the main model test judges what comes back."""
    if not later:
        assert stored == earlier.permanent, "the rollback has not restored the earlier values"
        return
    added = undone.permanent - earlier.permanent
    untouched = added.intersection(*(revision.permanent for revision in later))
    assert stored.isdisjoint(untouched), "the rollback has kept a value of its revision"
    assert stored >= later[-1].permanent - added, "the rollback has removed a value of another revision"
