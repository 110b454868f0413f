"""Canary rollouts, reconstructed from their signed pushes (PROTOCOL rule W7).

Nothing stores the state of a rollout. It follows from which pushes exist and from the time, so every operator sees the
same state, whatever has happened to the process that ran the rollout.
"""

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from operator import attrgetter
from typing import Any, Literal

from msgspec import Struct

from tars_settings.fleet.history.log import CANARY_MARGIN_S, PastPush
from tars_settings.protocol.legacy.markers import promotion_note, without_marker
from tars_settings.protocol.names import KeySet
from tars_settings.protocol.reasons import RolloutStep, is_canary
from tars_settings.protocol.temporary import CANCEL_TTL_S
from tars_settings.text import author

GRACE_S = 30
"""The time that a rollout needs between two stages, apart from waiting for acknowledgements."""

RolloutState = Literal["running", "stalled", "completed", "aborted", "expired"]
ACTIVE_STATES: tuple[RolloutState, ...] = ("running", "stalled")
StageState = Literal["pending", "running", "stalled", "done", "aborted", "expired", "skipped"]
_Verdict = tuple[RolloutState, str]
"""A state and its outcome."""
CountWorkers = Callable[[str, PastPush | None], tuple[int | None, int]]
"""Returns `Stage.applied` and `Stage.total` for a scope and the push that started its stage."""


class Stage(Struct, frozen=True):
    """A stage of a rollout: a canary group, or finally the whole service."""

    scope: str
    state: StageState
    """`pending`, `done` or `skipped` (the rollout ended before this stage).

    Unless the rollout has completed, the last stage that it reached has the same state as the rollout.
    """
    epoch: int = 0
    """The revision that started the stage, or 0 if there is none."""
    started_at: int = 0
    """The Unix time of that revision, or 0."""
    bake_ends_at: int = 0
    """The earliest Unix time at which the bake time ends. 0 for the service, and if the stage has not started."""
    applied: int | None = None
    """How many online workers use the stage's values now. None unless those values are in effect."""
    total: int = 0
    """How many workers of the scope are online now."""


class Rollout(Struct, frozen=True):
    """A canary rollout: one change that is applied to some groups before the whole service."""

    id: str
    service: str
    state: RolloutState
    """One of the following:

    - `running`: a stage is baking.
    - `stalled`: the next stage is overdue, probably because the operator's process has died. The canary groups keep
      the values until `expires_at`.
    - `completed`: the values were pushed to the whole service.
    - `aborted`: a stage was rolled back or superseded.
    - `expired`: the stages expired before the rollout could complete or be aborted.
    """
    outcome: str
    """Why the rollout ended or stalled. Empty while it is running."""
    writer: str
    by: str
    reason: str
    values: dict[str, Any]
    secret: tuple[str, ...]
    """The keys whose value is secret."""
    stages: tuple[Stage, ...]
    """The canary groups in order, then the service. For a rollout by 0.4.0 or older, only the groups it has reached."""
    bake_s: int
    started_at: int
    expires_at: int
    """The Unix time at which the canary stages expire unless they are rolled back earlier."""
    pushes: tuple[tuple[str, int], ...]
    """The scope and revision of each push that started or ended a stage."""

    @property
    def is_active(self) -> bool:
        """Whether the rollout is running or stalled."""
        return self.state in ACTIVE_STATES


@dataclass
class _Record:
    """The known pushes of one rollout."""

    plan: RolloutStep
    starts: dict[int, PastPush] = field(default_factory=dict)
    """The push that started each stage, by the stage's index."""
    pushes: list[PastPush] = field(default_factory=list)


@dataclass(frozen=True)
class RolloutReader:
    """Finds the rollouts of one service."""

    service: str
    histories: Mapping[str, Sequence[PastPush]]
    """The pushes to the service and its groups by scope, newest first."""
    count_workers: CountWorkers
    now_unix_s: float
    count_ended: bool = True
    """Whether to count the workers of ended rollouts too. In a large fleet, counting is most of the work."""

    def read(self) -> list[Rollout]:
        """Return the rollouts, newest first."""
        pushes = sorted((push for history in self.histories.values() for push in history), key=attrgetter("epoch"))
        records = [*_declared(pushes), *self._inferred(pushes)]
        return sorted(map(self._describe, records), key=attrgetter("started_at", "id"), reverse=True)

    def _inferred(self, pushes: Iterable[PastPush]) -> Iterator[_Record]:
        """Yield the rollouts that have only markers. Their stages have the same content and decreasing TTLs."""
        starts = [push for push in pushes if push.for_s > CANCEL_TTL_S and not push.rollout and is_canary(push)]
        chains: list[list[PastPush]] = []
        for push in sorted(starts, key=lambda push: (push.at, -push.for_s)):
            if chain := next((chain for chain in reversed(chains) if self._continues(chain, push)), None):
                chain.append(push)
            else:
                chains.append([push])
        for chain in chains:
            first, groups = chain[0], tuple(push.scope.partition("@")[2] for push in chain)
            bake_s = max(0, first.for_s - (chain[1].for_s if chain[1:] else CANARY_MARGIN_S))
            plan = RolloutStep(f"{groups[0]}-{first.epoch}", groups, 0, bake_s, GRACE_S)
            later = (push for push in reversed(self.histories.get(self.service, ())) if not push.rollout)
            stages = [*chain, *[push for push in later if not push.for_s and self._continues(chain, push)][:1]]
            yield _Record(plan, dict(enumerate(stages)), stages)

    def _continues(self, chain: Sequence[PastPush], push: PastPush) -> bool:
        """Return whether a push is the next stage of a rollout that has only markers."""
        last = chain[-1]
        return (
            last.at <= push.at <= last.at + last.for_s
            and (push.writer, push.by, push.values) == (last.writer, last.by, last.values)
            and without_marker(push.reason) == without_marker(last.reason)
            and push.for_s < last.for_s
            and all(push.scope != stage.scope for stage in chain)
            # The push to the service follows the whole bake time. An earlier one is the operator's own.
            and (push.for_s > 0 or push.at >= last.at + last.for_s - CANARY_MARGIN_S)
            # Checked last, because it scans the history.
            and not ((end := self._end_of(last)) and end.at < push.at)
        )

    def _end_of(self, start: PastPush) -> PastPush | None:
        """Return the push that rolled back or superseded a canary stage before it expired."""
        keys = KeySet(start.values)
        for push in reversed(self.histories[start.scope]):
            is_later = (push.epoch, push.writer) > (start.epoch, start.writer)  # A revocation resumes no rollout.
            if is_later and any(map(keys.overlaps, (*push.values, *push.unset))):
                return push if push.at < start.at + start.for_s or _undoes(push, start) else None
        return None

    def _describe(self, record: _Record) -> Rollout:
        plan, first = record.plan, min(record.starts.items(), default=(0, record.pushes[0]))[1]
        canaries = [start for index, start in sorted(record.starts.items()) if index < len(plan.groups)]
        ends = [(start, end) for start in canaries if (end := self._end_of(start))]
        pushes = [*record.pushes, *(end for start, end in ends if _undoes(end, start))]
        expires_at = min((start.at + start.for_s for start in canaries), default=0)
        state, outcome = self._find_ending(record, ends) or self._judge_by_time(record, expires_at)
        return Rollout(
            id=plan.id,
            service=self.service,
            state=state,
            outcome=outcome,
            writer=first.writer,
            by=first.by,
            reason=without_marker(first.reason) if record.starts else "",
            values=first.values,
            secret=tuple(sorted({key for push in pushes for key in push.secret})),
            stages=tuple(self._stages(record, state)),
            bake_s=plan.bake_s,
            started_at=first.at,
            expires_at=expires_at,
            pushes=tuple(dict.fromkeys((push.scope, push.epoch) for push in sorted(pushes, key=attrgetter("at")))),
        )

    def _find_ending(self, record: _Record, ends: Sequence[tuple[PastPush, PastPush]]) -> _Verdict | None:
        """Return how a push ended the rollout, if one did. *ends* pairs a stage's start with the push that ended it."""
        plan, promoted = record.plan, promotion_note(self.service)
        final = record.starts.get(len(plan.groups))
        steps = [push.rollout for push in sorted(record.pushes, key=attrgetter("at")) if push.rollout]
        aborts = [step for step in steps if step.result == "aborted"]
        completions = [step for step in steps if step.result == "completed"]
        if reverted := [step for step in aborts if step.stage == len(plan.groups)]:
            return "aborted", reverted[0].outcome
        if completions or (final and not final.is_revoked):  # This also overrules an abort that came too late.
            return "completed", completions[0].outcome if completions else promoted
        # A stage that had already ended keeps its own outcome.
        if any(start.is_revoked for start in record.starts.values()) and (final or not ends):
            return "aborted", "its operator was removed"
        # If another push ended a stage, the rollout's own rollbacks only follow from that.
        for start, end in sorted(ends, key=lambda pair: pair[1].at):
            if not _undoes(end, start):
                return "aborted", f"{author(end)} changed the same settings of {end.scope}"
            if not end.rollout and (not aborts or end.at <= min(other.at for _, other in ends)):
                note = without_marker(end.reason)
                if note == promoted and not start.rollout:  # The push to the service is no longer in the history.
                    return "completed", promoted
                return "aborted", note or f"{author(end)} rolled back the canary on {end.scope}"
        return ("aborted", aborts[0].outcome) if aborts else None

    def _judge_by_time(self, record: _Record, expires_at: int) -> _Verdict:
        """Return the state of a rollout that no push has ended."""
        if self.now_unix_s >= expires_at:
            return "expired", "its process stopped, and the canary values expired"
        if self.now_unix_s > self._bake_end(record.plan, record.starts[max(record.starts)]) + record.plan.grace_s:
            return "stalled", "the next stage is overdue, so its process has probably stopped"
        return "running", ""

    def _bake_end(self, plan: RolloutStep, start: PastPush) -> int:
        return start.at + plan.bake_s if start.for_s else 0

    def _stages(self, record: _Record, state: RolloutState) -> Iterator[Stage]:
        plan = record.plan
        reached = max([*record.starts, *(push.rollout.stage for push in record.pushes if push.rollout)])
        for index, scope in enumerate([*(f"{self.service}@{group}" for group in plan.groups), self.service]):
            own: StageState
            if state == "completed" or index < reached:
                own = "done"
            elif index == reached:
                own = state
            else:
                own = "pending" if state == "running" else "skipped"
            start = record.starts.get(index)
            times = (start.epoch, start.at, self._bake_end(plan, start)) if start else (0, 0, 0)
            is_counted = self.count_ended or state in ACTIVE_STATES
            yield Stage(scope, own, *times, *(self.count_workers(scope, start) if is_counted else (None, 0)))


def _declared(pushes: Iterable[PastPush]) -> Iterator[_Record]:
    """Yield the rollouts whose pushes have a `rollout` field. *pushes* are sorted by epoch."""
    by_plan = defaultdict[object, list[tuple[RolloutStep, PastPush]]](list)
    for push in pushes:
        if step := push.rollout:
            by_plan[step.id, step.groups].append((step, push))
    for steps in by_plan.values():
        # A takeover can repeat a push under a new epoch, and then the repetition is the one in effect (X1).
        starts = {step.stage: push for step, push in steps if not step.result}
        yield _Record(steps[0][0], starts, [push for _, push in steps])


def _undoes(push: PastPush, start: PastPush) -> bool:
    return push.rollback is not None and push.rollback.undo == start.epoch
