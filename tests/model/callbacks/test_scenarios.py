"""Short histories: those that random ones seldom reach, and one for each excused deviation."""

import pytest

from tests.model.callbacks.history import TTL_S, open_history
from tests.model.callbacks.limits import Limit

PUSH = ("push", "app", {"model": "b"})
TEMPORARY_PUSH = ("push", "app", {"model": "b"}, TTL_S)
LOAD = ("end_all_calls",)
FAIL = ("end_all_calls", ["attic", "hall", "kitchen"])

SCENARIOS = {
    "a loading value under a new revision": [PUSH, TEMPORARY_PUSH, FAIL],
    "a failed value under a new revision": [PUSH, FAIL, TEMPORARY_PUSH],
    "a removal that leaves a failed value": [
        PUSH,
        FAIL,
        ("push", "app@attic", {"model": "b"}),
        ("unset", "app@attic", "model"),
    ],
    "a cancellation whose load fails": [TEMPORARY_PUSH, LOAD, ("roll_back", "app"), FAIL],
    "a retry behind its rollback": [PUSH, FAIL, ("roll_back", "app"), PUSH, LOAD],
    "a late callback that loads": [PUSH, LOAD, ("add_late_callback", "hall"), LOAD],
    "a late callback that fails": [PUSH, LOAD, ("add_late_callback", "hall"), FAIL],
    "a first load that fails": [PUSH, LOAD, ("restart", "hall"), FAIL],
    "a restart that repairs a failure": [PUSH, FAIL, ("restart", "hall"), LOAD],
    "an overridden push beside a failure": [("push", "app@attic", {"model": "c"}), PUSH, FAIL],
    "an unwatched key beside a failure": [PUSH, ("push", "app", {"theme": "b"}), FAIL],
    "a command behind another load": [PUSH, ("type_push", "app", "model", "c", ["attic"])],
    "a value that returns": [PUSH, LOAD, ("push", "app@attic", {"model": "c"}, TTL_S), LOAD, ("expire",), FAIL, PUSH],
    "two failures in a row": [PUSH, FAIL, ("push", "app", {"voice": "b"}), FAIL],
    "a cancellation that needs no call": [PUSH, FAIL, TEMPORARY_PUSH, ("roll_back", "app")],
    "a push of the default during its first load": [("restart", "attic"), ("push", "app", {"model": "a"}), FAIL],
    "a restart after a cancellation": [TEMPORARY_PUSH, ("roll_back", "app"), LOAD, ("restart", "attic"), FAIL],
    "a value that an unset has left returns": [
        PUSH,
        ("unset", "app", "model"),
        ("push", "_all", {"model": "c"}, TTL_S),
        LOAD,
        ("expire",),
        FAIL,
    ],
    "a failure after an unrelated unset": [
        ("push", "app@attic", {"model": "c"}),
        ("unset", "app@attic", "model"),
        LOAD,
        PUSH,
        ("restart", "attic"),
        FAIL,
    ],
}
LIMITS = {
    Limit.SUPERSEDED: [PUSH, ("push", "app", {"model": "c"}), ("push", "app", {"model": "a"}), FAIL],
}


def play(steps, excused):
    with open_history(excused) as history:
        for step in steps:
            history.take(*step)


@pytest.mark.parametrize("name", SCENARIOS)
def test_results_are_true_without_an_excuse(name):
    play(SCENARIOS[name], excused=set())


@pytest.mark.parametrize("limit", Limit)
def test_each_limit_is_needed(limit):
    """Once the library is right in such a case, delete the limit, and move its history to `SCENARIOS`."""
    play(LIMITS[limit], excused={limit})
    with pytest.raises(AssertionError, match="failed for another value"):
        play(LIMITS[limit], excused=set(Limit) - {limit})
