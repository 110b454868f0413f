"""Random histories of rollouts, faults and other commands. `World` and `Trial` check every step."""

import math
from dataclasses import replace

from hypothesis import event
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, precondition, rule

from tests.model.rollouts.applications import WORK, Fault, Kind
from tests.model.rollouts.trial import STEPS_PER_STAGE, Action, Faults, Script, roll_out
from tests.model.rollouts.world import World
from tests.support.effects import operation

CANARIES = ("west-1", "west-2", "east-1", "east-2")
SEQUENCES = (
    (Fault.EXIT, Fault.RETURN),
    (Fault.CRASH, Fault.RETURN),
    (Fault.KILL, Fault.RETURN),
    (Fault.CANCEL, Fault.RETURN),
    (Fault.EXIT_WITHOUT_CLOSING, Fault.RETURN),
    (Fault.RETURN, Fault.CRASH),
    (Fault.RETURN, Fault.EXIT),
    (Fault.RETURN, Fault.HANG),
    (Fault.RETURN, Fault.REPORT_PROBLEM),
)
POOL_SEQUENCES = (
    (Fault.CHILD_EXITS,),
    (Fault.CHILD_STARTS,),
    (Fault.CHILD_HANDS_OVER,),
    (Fault.CHILD_EXITS, Fault.CHILD_STARTS),
    (Fault.CHILD_EXITS, Fault.CHILD_EXITS, Fault.CHILD_STARTS, Fault.CHILD_STARTS),
    (Fault.CHILD_CRASHES, Fault.CHILD_STARTS),
    (Fault.CHILD_NEVER_CLOSES, Fault.CHILD_STARTS),
    (Fault.CHILD_IS_KILLED, Fault.CHILD_STARTS),
)
MAX_REQUESTS = 14
"""More pushes and queries than a healthy rollout without pools sends."""

keys = st.sampled_from(["rate", "rate", "size"])
targets = st.sampled_from([*CANARIES, "west", "east"])
kinds = st.dictionaries(st.sampled_from(CANARIES), st.sampled_from([*Kind, Kind.POOL]), max_size=3)
faults = st.builds(Faults, targets, st.sampled_from([*((fault,) for fault in Fault), *SEQUENCES]))
failures = st.sampled_from([Fault.REPORT_PROBLEM, Fault.CRASH, Fault.KILL])
pool_faults = st.builds(Faults, st.sampled_from(["west", "east"]), st.sampled_from(POOL_SEQUENCES))
work = st.lists(st.sampled_from([*WORK, Fault.WORK_SUCCEEDS]), min_size=1, max_size=6).map(tuple)
steps = st.integers(0, 2 * STEPS_PER_STAGE - 1)
groups = st.sampled_from(["west", "east"])
positions = st.sampled_from([None, -1, 0])
"""Which of a group's rollouts to roll back by revision. None passes no revision."""
endings = st.sampled_from(
    [
        Script(),
        Script(is_killed_after_promotion=True),
        Script(events={STEPS_PER_STAGE: Action.KILL_OPERATOR}),
        Script(events={STEPS_PER_STAGE: Action.ABORT}),
    ]
)


def scripts(events, requests_until_kill=st.just(math.inf)):  # noqa: B008 - a strategy is immutable.
    return st.builds(
        Script,
        key=keys,
        groups=st.sampled_from([("west", "east"), ("west", "east"), ("west",)]),
        events=st.dictionaries(steps, events, max_size=3),
        requests_until_kill=requests_until_kill,
        force=st.booleans(),
        # Once a canary has counted work, the default aborts most rollouts, which would leave few to complete.
        requires_work=st.sampled_from([None, False]),
    )


def read_revisions(machine):
    return machine.world.last_revisions()


def read_health(machine):
    return [(it.is_running, it.is_hung, it.has_problem) for it in machine.world.applications]


class RolloutMachine(RuleBasedStateMachine):
    """No precondition may depend on how a rollout has ended, because Hypothesis needs the same draws on a replay.

    An operator does not always rebroadcast a stage, so the same script can kill it at different points.
    """

    world = None

    @initialize(kinds=kinds | kinds.map(lambda others: others | {"west-2": Kind.POOL}))
    def start(self, kinds):
        self.world = World(kinds)

    def teardown(self):
        if self.world:
            self.world.close()

    @rule(script=scripts(faults))
    @operation(read_revisions)
    def roll_out_with_faults(self, script):
        self._roll_out(script)

    @precondition(lambda self: any(application.kind is Kind.POOL for application in self.world.applications))
    @rule(script=scripts(pool_faults))
    @operation(read_revisions)
    def roll_out_while_pools_change(self, script):
        self._roll_out(script)

    @rule(
        script=scripts(st.builds(Faults, targets, work) | pool_faults),
        requires_work=st.sampled_from([None, True, False]),
    )
    @operation(read_revisions)
    def roll_out_with_work(self, script, requires_work):
        self._roll_out(replace(script, requires_work=requires_work))

    @rule(script=scripts(faults | st.sampled_from(Action)))
    @operation(read_revisions)
    def roll_out_beside_another_operator(self, script):
        self._roll_out(script)

    @rule(script=scripts(faults, st.integers(0, MAX_REQUESTS)))
    @operation(read_revisions)
    def roll_out_until_killed(self, script):
        self._roll_out(script)

    @rule(key=keys, canary=targets, step=steps, failure=failures, repeat=scripts(faults))
    @operation(read_revisions)
    def fail_and_repeat(self, key, canary, step, failure, repeat):
        self._roll_out(Script(key, events={step: Faults(canary, (failure,))}))
        self._roll_out(repeat)

    @rule(faults=faults)
    @operation(read_health)
    def inflict(self, faults):
        self.world.inflict(faults.target, *faults.faults)

    @rule()
    @operation(read_health)
    def repair(self):
        """Without this, few rollouts late in a history would have healthy canaries."""
        for name in CANARIES:
            self.world.inflict(name, Fault.RETURN, Fault.CLEAR_PROBLEM, Fault.CHILD_STARTS)
        if not any(self.world.last_revisions()):  # Hypothesis's simplest history has only this rule.
            self._roll_out(Script())

    @rule(key=keys)
    @operation(read_revisions)
    def push(self, key):
        self.world.push(key)

    @rule()
    @operation(read_revisions)
    def roll_back(self):
        self.world.roll_back()

    @rule(script=endings, seconds=st.sampled_from([0, 350, 900]), group=groups, position=positions)
    @operation(read_revisions)
    def roll_out_and_roll_back_group(self, script, seconds, group, position):
        """A rollout whose operator was killed is stalled after 350 seconds, and has expired after 900."""
        self._roll_out(script)
        self.world.wait(seconds)
        self._roll_back_group(group, position)

    @rule(group=groups, position=positions)
    def roll_back_group(self, group, position):
        self._roll_back_group(group, position)

    @operation(read_revisions)
    def _roll_back_group(self, group, position):
        rollouts = [it for it in self.world.ledger.rollouts if self.world.find_pushes(f"app@{group}", it)]
        if rollouts:
            self.world.roll_back_group(group, None if position is None else rollouts[position])

    @rule(position=st.sampled_from([0, -1]))
    def abort(self, position):
        if not self.world.ledger.in_effect():
            self._roll_out(Script(events={0: Action.KILL_OPERATOR}))
        self._abort(position)

    @operation(read_revisions)
    def _abort(self, position):
        if rollouts := self.world.ledger.in_effect():
            self.world.abort(rollouts[position])

    @rule(seconds=st.sampled_from([1, 350, 900]))
    @operation(lambda self: self.world.ledger.now_s)
    def wait(self, seconds):
        self.world.wait(seconds)

    def _roll_out(self, script):
        event(roll_out(self.world, script).name)
