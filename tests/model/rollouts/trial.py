"""One rollout with a script of events, checked against the evidence and the ledger.

The bake time of each stage is divided into steps. In each step, `on_progress` runs one event and moves the clocks, so
the operator looks at the fleet between any two events.
"""

import math
from dataclasses import dataclass, field
from enum import Enum, auto

from tars_settings import BrokerError, PushError
from tests.model.rollouts.applications import DEFAULTS, Fault
from tests.model.rollouts.evidence import Evidence
from tests.model.rollouts.ledger import Ending, RolloutRecord

STEPS_PER_STAGE = 3
STEP_S = 100
BAKE_S = STEPS_PER_STAGE * STEP_S
EXPIRY_MARGIN_S = 300
"""The stages expire this long after the last one was due to finish."""


class Action(Enum):
    """What can happen to the operator during a bake time, or what another operator can do."""

    KILL_OPERATOR = auto()
    PUSH_SAME_KEY = auto()
    PUSH_OTHER_KEY = auto()
    ROLL_BACK = auto()
    ROLL_BACK_GROUP = auto()
    ABORT = auto()


@dataclass(frozen=True)
class Faults:
    """Faults that hit an application or a group in quick succession."""

    target: str
    faults: tuple[Fault, ...]


@dataclass(frozen=True)
class Script:
    key: str = "rate"
    groups: tuple[str, ...] = ("west", "east")
    events: dict[int, Action | Faults] = field(default_factory=dict)
    """By step, counted across the stages from 0."""
    requests_until_kill: float = math.inf
    """How many pushes and queries the operator sends before it is killed."""
    is_killed_after_promotion: bool = False
    """Whether the operator is killed between its push to the service and the end of the stages."""
    force: bool = False
    requires_work: bool | None = None


class OperatorKilled(BaseException):
    pass


def roll_out(world, script):
    """Run and check a rollout, and return its `Ending`."""
    return Trial(world, script).run()


class Trial:
    def __init__(self, world, script):
        self._world, self._ledger, self._script = world, world.ledger, script
        expires_s = self._ledger.now_s + BAKE_S * len(script.groups) + EXPIRY_MARGIN_S
        self._record = RolloutRecord(script.key, world.new_value(), expires_s)
        self._evidence = Evidence(world.applications, script.key, self._record.value, script.requires_work)
        self._baked_groups = []
        self._steps_in_stage = 0
        self._link = None

    def run(self):
        rivals = self._ledger.in_effect()
        suspects = self._find_suspects()
        has_unhealthy_suspect = any(it.has_failed or it.has_problem for it in suspects)
        # A hung canary has a problem only if it has missed a push.
        has_doubtful_suspect = any(it.is_hung or it.may_report_crash_loop for it in suspects)
        result = self._run_operator()
        published = [group for group in self._script.groups if self._find_own_pushes(f"app@{group}")]
        if not published:
            can_test = all(map(self._evidence.can_test, self._script.groups))
            may_refuse = rivals or has_unhealthy_suspect or has_doubtful_suspect or not can_test
            assert self._link.is_cut or may_refuse, "a rollout with healthy canaries was refused"
            self._world.check()
            return Ending.REFUSED
        assert not has_unhealthy_suspect, "a retry has started although a canary has a problem"
        for rival in rivals:
            is_shared = not set(rival.groups).isdisjoint(self._script.groups)
            assert not (is_shared and rival.key == self._script.key), "a second rollout replaced a stage of the first"
        self._record_ending(published)
        if not self._link.is_cut:
            assert not self._record.groups, "the rollout has left a stage behind"
            assert result.rollout.state == ("completed" if self._record.ending is Ending.COMPLETED else "aborted")
            if self._record.ending is Ending.COMPLETED:
                self._evidence.require_reported(result.work)
        self._world.check()
        self._world.end_hangs()
        self._world.check()
        return self._record.ending

    def _find_suspects(self):
        """Return the canaries if the latest rollout of the key was aborted or has expired, and otherwise none."""
        if not self._ledger.has_failed(self._script.key):
            return []
        return [it for it in self._world.applications if it.is_in_any(self._script.groups)]

    def _run_operator(self):
        """Return the result of `roll_out`, or None if it refused or was killed."""
        script = self._script
        with self._world.new_operator() as (operator, self._link):
            self._link.requests_until_cut = script.requests_until_kill
            try:
                return operator.roll_out(
                    "app",
                    {script.key: self._record.value},
                    canary=script.groups,
                    bake_s=BAKE_S,
                    force=script.force,
                    require_work=script.requires_work,
                    on_progress=self._on_progress,
                )
            except OperatorKilled, PushError:
                return None
            except BrokerError:
                if not self._link.is_cut:
                    raise
                return None

    def _on_progress(self, progress):
        if self._script.is_killed_after_promotion and progress.push.scope == "app":
            self._link.cut()
        if self._link.is_cut:
            raise OperatorKilled
        if progress.bake_left_s is None:
            return
        group = progress.push.scope.removeprefix("app@")
        if group not in self._baked_groups:
            self._begin_bake(group)
        if self._steps_in_stage < STEPS_PER_STAGE:
            self._run_step()

    def _begin_bake(self, group):
        self._world.fleet.settle()
        assert group == self._script.groups[len(self._baked_groups)], "the stages are out of order"
        if self._baked_groups:
            self._evidence.require_passed(self._baked_groups[-1])
        else:
            self._record_start()
        self._baked_groups.append(group)
        self._steps_in_stage = 0
        self._record.groups.append(group)
        self._evidence.begin_bake(group)
        self._world.check()

    def _run_step(self):
        step = STEPS_PER_STAGE * (len(self._baked_groups) - 1) + self._steps_in_stage
        if step in self._script.events:
            self._run_event(self._script.events[step])
        self._world.advance(STEP_S)
        self._steps_in_stage += 1
        if self._steps_in_stage == STEPS_PER_STAGE:
            self._evidence.end_bake()

    def _run_event(self, event):
        match event:
            case Faults(target, faults):
                self._world.inflict(target, *faults, on_fault=self._evidence.record_fault)
            case Action.KILL_OPERATOR:
                self._link.cut()
                raise OperatorKilled
            case Action.PUSH_SAME_KEY:
                self._world.push(self._script.key)
                self._evidence.record_interference("another operator pushed the same key")
            case Action.PUSH_OTHER_KEY:
                self._world.push(next(key for key in DEFAULTS if key != self._script.key))
            case Action.ROLL_BACK:
                self._world.roll_back()
            case Action.ROLL_BACK_GROUP:
                self._world.roll_back_group(self._baked_groups[-1])
                self._evidence.record_interference("another operator rolled back a stage")
            case Action.ABORT:
                self._world.abort(self._record)
                self._evidence.record_interference("another operator aborted the rollout")

    def _record_start(self):
        self._record.id = self._find_own_pushes(f"app@{self._script.groups[0]}")[0].rollout.id
        self._ledger.start(self._record)

    def _record_ending(self, published):
        """Enter into the ledger what the operator has published, and check that it had the right to."""
        if not self._baked_groups:
            self._record_start()
        is_promoted = bool(self._find_own_pushes("app"))
        passed = self._script.groups if is_promoted else published[:-1]
        assert len(passed) <= len(self._baked_groups), "a stage was not baked"
        if passed and passed[-1] == self._baked_groups[-1]:  # `_begin_bake` has checked the earlier ones.
            self._evidence.require_passed(passed[-1])
        self._record.groups = [group for group in published if not self._is_rolled_back(f"app@{group}")]
        if is_promoted:
            self._ledger.complete(self._record)
        elif self._record.groups == published:
            self._record.ending = Ending.ABANDONED
        else:
            assert self._evidence.justifies_abort(self._script.groups), "a rollout with healthy canaries was aborted"
            self._ledger.abort(self._record)

    # The history tells only which pushes a killed operator got through. `World.check` confirms it on the applications.

    def _find_own_pushes(self, scope):
        return self._world.find_pushes(scope, self._record)

    def _is_rolled_back(self, scope):
        return self._world.fleet.last_epoch(scope) > self._find_own_pushes(scope)[0].epoch
