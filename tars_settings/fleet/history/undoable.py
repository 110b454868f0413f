"""Tells which revisions can be undone, fast enough for every entry on a page of a long history.

`RollbackPlanner` decides, so its refusals exist only once. But a plan reads the whole history, whereas a refusal
depends only on the revision and the later pushes to the same settings. So the planner gets only those.
"""

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Collection, Sequence
from dataclasses import replace
from operator import attrgetter

from tars_settings.errors import PushError
from tars_settings.fleet.history.back_in_effect import RevisionValues
from tars_settings.fleet.history.past_pushes import rename
from tars_settings.fleet.history.rollback import RollbackPlanner
from tars_settings.protocol.merge import Assignment
from tars_settings.protocol.names import keys_above, top_level_field
from tars_settings.schema.shared_names import SharedNames


def select_undoable(planner: RollbackPlanner, epochs: Collection[int]) -> set[int]:
    """Return those of *epochs* for which the *planner* makes a plan, unless that only repeats the latest push."""
    index = _RelatedAssignments(rename(planner.assignments, planner.aliases), SharedNames(planner.schemas))
    listed = [push for push in planner.history if push.epoch in epochs]
    undoable = set()
    for epoch in epochs:
        related = index.find(epoch)
        if not _may_have_effect(planner, related, epoch) or planner.find_repeated_rollback(epoch):
            continue
        history = [push for push in listed if push.epoch == epoch]
        try:
            replace(planner, history=history, assignments=related, aliases={}).plan(epoch)
        except PushError:
            continue
        undoable.add(epoch)
    return undoable


def _may_have_effect(planner: RollbackPlanner, related: Sequence[Assignment], epoch: int) -> bool:
    """Return False if a revision has no value left. That is true of most old ones, and cheaper to tell than a plan."""
    revision = RevisionValues((it for it in related if not it.for_s), epoch, planner.schemas)
    for assignment in related:
        if assignment.epoch > epoch:
            break
        if assignment.for_s:
            if not planner.has_expired(assignment):
                return True
        elif revision.is_in_effect(assignment.key):
            return True
    return False


class _RelatedAssignments:
    """The *assignments* of a scope, oldest first, grouped so that no group can affect the undo of another."""

    def __init__(self, assignments: Sequence[Assignment], names: SharedNames) -> None:
        self._assignments = assignments
        keys = {assignment.key for assignment in assignments}
        shared_keys = {key: names.shared_key(key) for key in keys}
        self._shared_fields = set(map(top_level_field, filter(None, shared_keys.values())))
        self._groups: dict[str, str] = {}
        for key in keys:
            field = top_level_field(shared_keys[key] or key)
            if field in self._shared_fields:
                self._groups[key] = field
            else:
                # The entries of a dict are independent of each other, unless the dict was also pushed whole.
                self._groups[key] = next(upper for upper in reversed(keys_above(key)) if upper in keys)
        self._positions = defaultdict[str, list[int]](list)
        for position, assignment in enumerate(assignments):
            self._positions[self._groups[assignment.key]].append(position)

    def find(self, epoch: int) -> list[Assignment]:
        """Return the assignments that decide whether a revision can be undone, oldest first."""
        start = bisect_left(self._assignments, epoch, key=attrgetter("epoch"))
        end = bisect_left(self._assignments, epoch + 1, key=attrgetter("epoch"))
        positions: list[int] = []
        for group in {self._groups[assignment.key] for assignment in self._assignments[start:end]}:
            own = self._positions[group]
            # Earlier values matter only under a shared name such as `port`: one push may be unable to restore them.
            positions += own if group in self._shared_fields else own[bisect_left(own, start) :]
        return [self._assignments[position] for position in sorted(positions)]
