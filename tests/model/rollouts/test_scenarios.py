"""Each kind of failure in a rollout, and its harmless counterpart. The model checks every step as well."""

from contextlib import ExitStack, closing
from dataclasses import replace
from itertools import count

import pytest

from tests.model.rollouts.applications import Fault, Kind
from tests.model.rollouts.ledger import Ending
from tests.model.rollouts.trial import Action, Faults, Script, roll_out
from tests.model.rollouts.world import World

WEST_BEGINS, WEST_MIDDLE, WEST_ENDS, EAST_BEGINS, EAST_MIDDLE, EAST_ENDS = range(6)
LATE = {"west-2": Kind.STARTS_LATER}
POOL = {"west-1": Kind.POOL}
OVERLAP = {"west-1": Kind.IN_BOTH_GROUPS}
RECYCLE = Fault.CHILD_EXITS, Fault.CHILD_STARTS
WORK, FAIL = Fault.WORK_SUCCEEDS, Fault.WORK_FAILS
NO_QUERIES = {"west-1": Kind.TAKES_NO_QUERIES, "west-2": Kind.TAKES_NO_QUERIES}


def hit(target, *faults):
    return Faults(target, faults)


def west_only(events=None, **options):
    return Script(groups=("west",), events=events or {}, **options)


ALARM = west_only({WEST_MIDDLE: hit("west", Fault.REPORT_PROBLEM)})
KILLED = Script(events={EAST_BEGINS: Action.KILL_OPERATOR})

FATAL = {
    "crash": ({}, {WEST_MIDDLE: hit("west-1", Fault.CRASH)}),
    "crash and restart": ({}, {WEST_ENDS: hit("west-1", Fault.CRASH, Fault.RETURN)}),
    "kill in an earlier stage": ({}, {EAST_ENDS: hit("west-1", Fault.KILL)}),
    "two clean exits": ({}, {WEST_BEGINS: hit("west-1", Fault.EXIT, Fault.RETURN, Fault.EXIT, Fault.RETURN)}),
    "cancellation and restart": ({}, {WEST_ENDS: hit("west-1", Fault.CANCEL, Fault.RETURN)}),
    "restart without closing": ({}, {WEST_ENDS: hit("west-1", Fault.EXIT_WITHOUT_CLOSING, Fault.RETURN)}),
    "child never closes": (POOL, {WEST_ENDS: hit("west-1", Fault.CHILD_NEVER_CLOSES, Fault.CHILD_STARTS)}),
    "hang": ({}, {WEST_ENDS: hit("west", Fault.HANG)}),
    "hang before the stage": ({}, {WEST_ENDS: hit("east-1", Fault.HANG)}),
    "one silent canary": ({}, {EAST_ENDS: hit("east-2", Fault.GO_SILENT)}),
    "silence in an earlier stage": ({}, {EAST_ENDS: hit("west", Fault.GO_SILENT)}),
    "new problem": ({}, {WEST_ENDS: hit("west-2", Fault.REPORT_PROBLEM)}),
    "group leaves before its stage": ({}, {WEST_MIDDLE: hit("east", Fault.EXIT)}),
    "only holder leaves before its stage": ({"east-1": Kind.OVERRIDES_LOCALLY}, {WEST_ENDS: hit("east-2", Fault.EXIT)}),
    "late canary crashes": (LATE, {WEST_BEGINS: hit("west-2", Fault.RETURN), WEST_ENDS: hit("west-2", Fault.CRASH)}),
    "late canary crashes at once": (LATE, {WEST_ENDS: hit("west-2", Fault.RETURN, Fault.CRASH)}),
    "late canary restarts at once": (LATE, {WEST_ENDS: hit("west-2", Fault.RETURN, Fault.KILL, Fault.RETURN)}),
    "late canary leaves": (LATE, {WEST_MIDDLE: hit("west-2", Fault.RETURN, Fault.EXIT)}),
    "late canary has a problem": (LATE, {WEST_MIDDLE: hit("west-2", Fault.RETURN, Fault.REPORT_PROBLEM)}),
    "problem without queries": (NO_QUERIES, {WEST_ENDS: hit("west-1", Fault.REPORT_PROBLEM)}),
    "child is not replaced": (POOL, {WEST_BEGINS: hit("west-1", Fault.CHILD_EXITS, *RECYCLE)}),
    "child crashes": (POOL, {WEST_MIDDLE: hit("west-1", Fault.CHILD_CRASHES, Fault.CHILD_STARTS, *RECYCLE)}),
    "child is killed": (POOL, {WEST_ENDS: hit("west-1", Fault.CHILD_IS_KILLED, Fault.CHILD_HANDS_OVER)}),
    "pool restarts twice": (POOL, {WEST_BEGINS: hit("west-1", Fault.EXIT, Fault.RETURN, Fault.EXIT, Fault.RETURN)}),
    "only request fails": ({}, {WEST_ENDS: hit("west-1", FAIL)}),
    "requests fail in an earlier stage": ({}, {WEST_BEGINS: hit("west", WORK), EAST_ENDS: hit("west", FAIL, FAIL)}),
    "requests fail in a pool": (POOL, {WEST_BEGINS: hit("west-2", WORK), WEST_ENDS: hit("west-1", FAIL)}),
    "requests fail where a later stage adds workers": (
        OVERLAP,
        {WEST_BEGINS: hit("west-1", *[WORK] * 9), EAST_ENDS: hit("east-1", FAIL)},
    ),
    "work stops with the stage": ({}, {WEST_ENDS: hit("east", WORK)}),
    "work stops, and a restart erases the counts": (
        {},
        {WEST_ENDS: hit("east-1", WORK), EAST_BEGINS: hit("east-1", Fault.EXIT, Fault.RETURN)},
    ),
    "conflicting push": ({}, {EAST_MIDDLE: Action.PUSH_SAME_KEY}),
    "rollback of a group": ({}, {EAST_MIDDLE: Action.ROLL_BACK_GROUP}),
    "abort by another operator": ({}, {EAST_ENDS: Action.ABORT}),
}
HARMLESS = {
    "nothing": ({}, Script()),
    "one clean exit": ({}, west_only({WEST_BEGINS: hit("west-1", Fault.EXIT), WEST_ENDS: hit("west-1", Fault.RETURN)})),
    "overlapping restart": ({}, west_only({WEST_MIDDLE: hit("west-1", Fault.OVERLAPPING_RESTART)})),
    "jobs": ({}, west_only({WEST_MIDDLE: hit("west-1", Fault.RUN_JOB, Fault.RUN_JOB)})),
    "job and restart": ({}, west_only({WEST_MIDDLE: hit("west-1", Fault.RUN_JOB, Fault.EXIT, Fault.RETURN)})),
    "hang that ends": ({}, west_only({WEST_BEGINS: hit("west", Fault.HANG), WEST_ENDS: hit("west", Fault.RETURN)})),
    "one lost query": ({}, west_only({WEST_ENDS: hit("west", Fault.LOSE_ONE_QUERY)})),
    "silence before the stage": (
        {},
        Script(events={WEST_ENDS: hit("east", Fault.GO_SILENT), EAST_ENDS: hit("east", Fault.RETURN)}),
    ),
    "healthy late canary": (LATE, west_only({WEST_MIDDLE: hit("west-2", Fault.RETURN)})),
    "recycling": (POOL, west_only({WEST_BEGINS: hit("west-1", *RECYCLE * 3, Fault.CHILD_HANDS_OVER)})),
    "pool restarts once": (POOL, west_only({WEST_BEGINS: hit("west-1", *RECYCLE, Fault.EXIT, Fault.RETURN)})),
    "two failed requests": ({}, Script(events={WEST_BEGINS: hit("west", WORK, FAIL), EAST_ENDS: hit("east", WORK)})),
    "requests fail before the stage": (
        {},
        Script(events={WEST_ENDS: hit("east", FAIL, FAIL), EAST_ENDS: hit("east", WORK)}),
    ),
    "idle service": ({}, Script(events={WEST_ENDS: hit("east", WORK)}, requires_work=False)),
    "requests fail without the value": (
        {"west-1": Kind.OVERRIDES_LOCALLY},
        west_only({WEST_ENDS: hit("west-1", FAIL)}),
    ),
    "work that the change starts": ({"west-1": Kind.REACTS_TO_CHANGES}, west_only(requires_work=True)),
    "later stage adds no worker": (
        {"east-1": Kind.IN_BOTH_GROUPS, "east-2": Kind.IN_BOTH_GROUPS},
        Script(events={WEST_BEGINS: hit("east-1", WORK)}, requires_work=True),
    ),
    "no queries": (NO_QUERIES, west_only()),
    "one local override": ({"west-1": Kind.OVERRIDES_LOCALLY}, west_only()),
    "unrelated commands": ({}, west_only({WEST_BEGINS: Action.PUSH_OTHER_KEY, WEST_ENDS: Action.ROLL_BACK})),
}


@pytest.fixture
def make_world():
    with ExitStack() as stack:
        yield lambda kinds: stack.enter_context(closing(World(kinds)))


@pytest.fixture
def world(make_world):
    return make_world({})


@pytest.mark.parametrize(("kinds", "events"), FATAL.values(), ids=FATAL)
def test_a_failure_aborts_the_rollout(make_world, kinds, events):
    assert roll_out(make_world(kinds), Script(events=events)) is Ending.ABORTED


@pytest.mark.parametrize(("kinds", "script"), HARMLESS.values(), ids=HARMLESS)
def test_a_rollout_with_healthy_canaries_completes(make_world, kinds, script):
    assert roll_out(make_world(kinds), script) is Ending.COMPLETED


def test_a_forced_rollout_still_needs_responses(world):
    script = west_only({WEST_ENDS: hit("west", Fault.GO_SILENT)}, force=True)
    assert roll_out(world, script) is Ending.ABORTED


@pytest.mark.parametrize(("busy", "ending"), [("west-1", Ending.ABORTED), ("east-1", Ending.COMPLETED)])
def test_a_later_stage_requires_the_work_of_a_worker_that_it_adds(make_world, busy, ending):
    script = Script(events={WEST_BEGINS: hit("west-1", WORK), EAST_BEGINS: hit(busy, WORK)}, requires_work=True)
    assert roll_out(make_world(OVERLAP), script) is ending


def test_a_chronic_problem_blocks_nothing(world):
    world.inflict("west", Fault.REPORT_PROBLEM)
    assert roll_out(world, west_only()) is Ending.COMPLETED


@pytest.mark.parametrize("failure", [Fault.REPORT_PROBLEM, Fault.CRASH, Fault.KILL])
def test_a_retry_is_refused_until_every_canary_has_recovered(world, failure):
    assert roll_out(world, west_only({WEST_MIDDLE: hit("west-1", failure)})) is Ending.ABORTED
    assert roll_out(world, west_only()) is Ending.REFUSED
    world.inflict("west-1", Fault.RETURN, Fault.CLEAR_PROBLEM)
    assert roll_out(world, west_only()) is Ending.COMPLETED


def test_a_retry_of_an_expired_rollout_is_refused_too(world):
    assert roll_out(world, KILLED) is Ending.ABANDONED
    world.inflict("west-1", Fault.CRASH)
    world.wait(900)
    assert roll_out(world, west_only()) is Ending.REFUSED


def test_an_abort_does_not_block_a_rollout_of_another_key(world):
    assert roll_out(world, ALARM) is Ending.ABORTED
    assert roll_out(world, west_only(key="size")) is Ending.COMPLETED
    assert roll_out(world, west_only(key="rate")) is Ending.REFUSED


def test_a_retry_is_refused_until_a_canarys_crash_loop_has_cleared(world):
    crashing = west_only({WEST_BEGINS: hit("west-1", Fault.CRASH, Fault.RETURN)})
    assert roll_out(world, crashing) is Ending.ABORTED
    assert roll_out(world, crashing) is Ending.ABORTED
    assert roll_out(world, west_only()) is Ending.REFUSED
    world.wait(600)
    assert roll_out(world, west_only()) is Ending.COMPLETED


def test_a_canary_that_returns_in_a_crash_loop_aborts_the_rollout(world):
    world.inflict("west-1", Fault.CRASH, Fault.RETURN, Fault.CRASH)
    assert roll_out(world, west_only({WEST_BEGINS: hit("west-1", Fault.RETURN)})) is Ending.ABORTED


def test_a_rollback_is_refused_after_an_abort_until_the_next_push(world):
    world.push("size")
    assert roll_out(world, ALARM) is Ending.ABORTED
    assert not world.roll_back()
    world.push("size")
    assert world.roll_back()


def test_an_abandoned_stage_blocks_rollbacks_and_rollouts_until_it_expires(world):
    assert roll_out(world, KILLED) is Ending.ABANDONED
    world.push("size")
    assert not world.roll_back()
    assert roll_out(world, west_only()) is Ending.REFUSED
    world.wait(900)
    assert world.roll_back()
    assert roll_out(world, west_only()) is Ending.COMPLETED


def test_an_abandoned_rollout_can_be_aborted_and_repeated(world):
    assert roll_out(world, KILLED) is Ending.ABANDONED
    world.abort(*world.ledger.in_effect())
    assert roll_out(world, west_only()) is Ending.COMPLETED


@pytest.mark.parametrize(
    ("script", "wait_s", "is_allowed"),
    [
        pytest.param(KILLED, 1, True, id="running"),
        pytest.param(KILLED, 350, True, id="stalled"),
        pytest.param(KILLED, 900, False, id="expired"),
        pytest.param(ALARM, 1, True, id="aborted"),
        pytest.param(west_only(), 1, False, id="completed"),
    ],
)
def test_a_group_can_be_rolled_back_unless_its_rollout_has_expired_or_completed(world, script, wait_s, is_allowed):
    roll_out(world, script)
    world.wait(wait_s)
    assert world.roll_back_group("west") == is_allowed
    assert world.roll_back_group("west", *world.ledger.rollouts) == is_allowed


def test_only_its_revision_ends_a_stage_that_a_promotion_has_left_behind(world):
    assert roll_out(world, Script(is_killed_after_promotion=True)) is Ending.COMPLETED
    (rollout,) = world.ledger.in_effect()
    assert not world.roll_back_group("west")
    assert world.roll_back_group("west", rollout)
    assert not world.roll_back_group("west")


@pytest.mark.parametrize(
    ("script", "decision"),
    [
        (west_only(), Ending.COMPLETED),
        (Script(events={EAST_BEGINS: hit("east-1", Fault.CRASH, Fault.RETURN)}, force=True), Ending.ABORTED),
    ],
    ids=["promotion", "abort"],
)
def test_an_operator_can_be_killed_before_any_of_its_messages(make_world, script, decision):
    world = make_world({"west-2": Kind.STARTS_LATER, "east-2": Kind.STARTS_LATER})
    world.push("size")
    endings = set()
    for requests in count():
        ending = roll_out(world, replace(script, requests_until_kill=requests))
        endings.add(ending)
        if ending is decision and not world.ledger.in_effect():
            break
        if world.ledger.in_effect():
            assert not world.roll_back()
            world.wait(900)
    assert endings == {Ending.REFUSED, Ending.ABANDONED, decision}
