"""Rolling back a canary group before and after its rollout has reached the whole service."""

import re

import pytest

from tars_settings import PushError, Settings
from tests.support.command_line import Person
from tests.support.rollouts import abandon_rollout

GROUPS = ["canary", "berlin"]
TOO_LATE = "has already reached all of api"


class Api(Settings, service="api"):
    rate: int = 1


@pytest.fixture
def rates(tars_fleet):
    """Returns the rates of a worker in each of `GROUPS`, and of one that is no canary."""
    workers = [tars_fleet.join(Api, instance=f"{group}-1", groups=[group]) for group in (*GROUPS, "rest")]

    def rates():
        tars_fleet.settle()
        return [live.current.rate for live in workers]

    return rates


@pytest.fixture
def ann(tars_fleet, tmp_path):
    return Person("ann", tmp_path)


def complete(fleet):
    assert fleet.roll_out("api", {"rate": 7}, canary=GROUPS, bake_s=0).is_ok


def promote(fleet):
    """Push to the whole service, and leave both stages in effect."""
    abandon_rollout(fleet, "api", {"rate": 7}, GROUPS, stages=3)


def run_printed_commands(ann, output):
    for command in re.findall(r"`tars-settings (.*?)`", " ".join(output.split())):
        ann.type(*command.split())


@pytest.mark.parametrize(("roll_out", "revision"), [(complete, []), (complete, [1]), (promote, [])])
def test_a_late_abort_fails_and_prints_the_commands_that_undo_the_rollout(tars_fleet, ann, rates, roll_out, revision):
    roll_out(tars_fleet)
    with pytest.raises(PushError, match=TOO_LATE):
        tars_fleet.roll_back("api@canary", *revision)
    output = ann.type("rollback", "api@canary", *revision, exit_code=1)
    assert rates() == [7, 7, 7]
    run_printed_commands(ann, output)
    assert rates() == [1, 1, 1]


def test_ending_a_leftover_stage_prints_the_commands_that_undo_the_rest(tars_fleet, ann, rates):
    promote(tars_fleet)
    output = ann.type("rollback", "api@canary", 1)
    assert "This only ends the stage on api@canary" in output
    assert rates() == [7, 7, 7]
    run_printed_commands(ann, output)
    assert rates() == [1, 1, 1]


def test_an_abort_is_still_late_after_another_operator_has_ended_the_leftover_stage(tars_fleet, rates):
    promote(tars_fleet)
    tars_fleet.roll_back("api@canary", 1)
    with pytest.raises(PushError, match=TOO_LATE):
        tars_fleet.roll_back("api@canary")


@pytest.mark.parametrize("roll_out", [complete, promote])
@pytest.mark.parametrize("command", [["rollback", "api", 1], ["unset", "api", "rate"]], ids=["undone", "replaced"])
def test_the_groups_can_be_rolled_back_once_the_service_has_lost_the_value(tars_fleet, ann, rates, roll_out, command):
    roll_out(tars_fleet)
    ann.type(*command)
    for group in GROUPS:
        assert TOO_LATE not in ann.type("rollback", f"api@{group}")
    assert rates() == [1, 1, 1]


def test_an_abort_is_still_late_if_the_service_has_got_the_value_back(tars_fleet, ann, rates):
    complete(tars_fleet)
    tars_fleet.push("api", {"rate": 8})
    tars_fleet.roll_back("api")
    run_printed_commands(ann, ann.type("rollback", "api@canary", exit_code=1))
    assert rates() == [1, 1, 1]


def test_a_reason_that_imitates_the_rollback_of_a_promotion_is_no_abort(tars_fleet, rates):
    complete(tars_fleet)
    tars_fleet.push("api", {"rate": 1}, for_s=60, reason="take back push 1")
    assert tars_fleet.plan_rollback("api").for_s


@pytest.mark.parametrize("elapsed_s", [0, 200], ids=["running", "stalled"])
def test_an_abort_in_time_ends_every_stage_and_can_be_repeated(tars_fleet, ann, rates, elapsed_s):
    abandon_rollout(tars_fleet, "api", {"rate": 7}, GROUPS, stages=2, bake_s=60)
    tars_fleet.advance(elapsed_s)
    assert rates() == [7, 7, 1]
    for revision in ([], [1], []):
        ann.type("rollback", "api@canary", *revision)
        assert rates() == [1, 1, 1]


@pytest.mark.parametrize("for_s", [0, 600])
def test_a_later_push_to_a_former_canary_group_can_be_rolled_back(tars_fleet, ann, rates, for_s):
    complete(tars_fleet)
    tars_fleet.push("api@canary", {"rate": 5}, for_s=for_s)
    assert TOO_LATE not in ann.type("rollback", "api@canary")
    assert rates() == [7, 7, 7]


def test_a_script_can_end_the_stages_that_it_has_pushed_itself(tars_fleet, rates):
    tars_fleet.push("api@canary", {"rate": 7}, for_s=360, reason="first try for api")
    tars_fleet.advance(60)
    tars_fleet.push("api", {"rate": 7})
    assert [rollout.state for rollout in tars_fleet.snapshot().rollouts("api")] == ["completed"]
    tars_fleet.roll_back("api@canary")
    tars_fleet.push("api", {"rate": 8})
    assert rates() == [8, 8, 8]


def test_the_rollback_of_an_override_does_not_offer_to_undo_itself(tars_fleet, ann, rates):
    tars_fleet.push("api", {"rate": 5}, for_s=600)
    ann.type("rollback", "api")
    assert "To undo it, push the values again" in ann.type("rollback", "api")
