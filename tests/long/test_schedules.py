"""The parts of tests/long/schedules/ that do not depend on the order of threads."""

import pytest

from tests.long.schedules.application import Call
from tests.long.schedules.promises import AcceptedRace, BrokenPromiseError, Verdict, judge
from tests.long.schedules.runs import SCENARIOS
from tests.long.schedules.schedule import Pauses, Place, Schedule
from tests.long.schedules.world import open_world

LOADED = Call(frozenset({"new"}), has_failed=False)
FAILED = Call(frozenset({"new"}), has_failed=True)
NEXT_LOADED = Call(frozenset({"new", "good"}), has_failed=False)
NEXT_FAILED = Call(frozenset({"new", "bad"}), has_failed=True)


def applied(*ended_calls: Call, held: str = "new") -> Verdict:
    return Verdict("new", is_applied=True, is_failed=False, held=frozenset({held}), ended_calls=ended_calls)


def failed(*ended_calls: Call) -> Verdict:
    return Verdict("new", is_applied=False, is_failed=True, held=frozenset({"new"}), ended_calls=ended_calls)


@pytest.mark.parametrize("name", ["reload", "async_callback", "second_push", "swaps", "rollback"])
def test_every_promise_is_kept_if_the_actions_take_turns(name: str) -> None:
    with open_world(Schedule(name)) as world:
        SCENARIOS[name].play(world)
    assert world.accepted == []


@pytest.mark.parametrize(
    ("verdict", "calls", "promise"),
    [
        (applied(held="old"), [], "a worker holds what it has applied"),
        (applied(), [], "a change reaches the callback"),
        (applied(), [LOADED], "a push waits for its callback"),
        (applied(FAILED), [FAILED], "a push fails if its callback fails"),
        (failed(LOADED), [LOADED], "a push fails only if its callback fails"),
        (failed(LOADED), [LOADED, NEXT_FAILED], "a push fails only if its callback fails"),
        (
            failed(LOADED, NEXT_LOADED, NEXT_FAILED),
            [LOADED, NEXT_LOADED, NEXT_FAILED],
            "a push fails only if its callback fails",
        ),
    ],
)
def test_the_judge_rejects_an_untrue_verdict(verdict: Verdict, calls: list[Call], promise: str) -> None:
    with pytest.raises(BrokenPromiseError, match=promise):
        judge(verdict, calls, first_values=frozenset({"old"}))


def test_the_judge_names_a_failure_that_is_shared_with_the_next_call() -> None:
    calls = [LOADED, NEXT_FAILED]
    assert judge(failed(*calls), calls, first_values=frozenset()) is AcceptedRace.SHARED_FAILURE


def test_a_seed_fixes_the_pauses_in_whatever_order_threads_arrive() -> None:
    places = [Place(f"thread-{number % 10}", f"live/live.py:{number}") for number in range(1000)]

    def plan(seed: str, order: list[Place]) -> dict[Place, float]:
        pauses = Pauses(seed)
        return {place: pauses.visit(place) for place in order}

    assert plan("one", places) == plan("one", places[::-1])
    assert plan("one", places) != plan("two", places)
