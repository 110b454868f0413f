"""`apply` does not bring back what an operator or a canary has undone."""

import pytest

from tars_settings import Settings


class App(Settings, service="app"):
    rate: int = 1
    level: str = "INFO"


@pytest.fixture
def live(tars_fleet, commit):
    live = tars_fleet.join(App, groups=["canary"])
    commit({"rate": 2})
    return live


@pytest.mark.parametrize("level", ["INFO", "ERROR"], ids=["first push", "other key pushed since"])
def test_an_unrelated_commit_does_not_repeat_a_rolled_back_value(tars_fleet, commit, live, level):
    commit({"rate": 999})
    tars_fleet.roll_back("app")
    if level != "INFO":
        tars_fleet.push("app", {"level": level})
    for options in ((), ("--dry-run",)):
        assert "rate of app was rolled back" in commit({"rate": 999, "level": "DEBUG"}, *options, exit_code=1)
    assert live.current == App(rate=2, level=level)


def test_a_rolled_back_removal_is_not_repeated(tars_fleet, commit, live):
    commit({}, "--prune")
    tars_fleet.roll_back("app")
    assert "rolled back" in commit({}, "--prune", exit_code=1)
    assert live.current.rate == 2


def test_the_value_of_an_aborted_rollout_is_not_pushed(tars_fleet, commit, live):
    live.on_change(lambda change: 1 / change.new.rate)
    assert not tars_fleet.roll_out("app", {"rate": 0}, canary=["canary"], bake_s=0).is_ok
    assert "A rollout of this change to rate of app was aborted" in commit({"rate": 0}, exit_code=1)
    assert live.current.rate == 2


def test_the_refusal_after_an_idle_rollout_does_not_quote_its_outcome(tars_fleet, commit, live):
    with live.track("requests"):
        pass
    rollout = tars_fleet.roll_out("app", {"rate": 3}, canary=["canary"], bake_s=0).rollout
    assert rollout.state == "aborted"
    output = commit({"rate": 3}, exit_code=1)
    assert rollout.outcome not in output
    assert "add --no-strict" in output
    commit({"rate": 3}, "--no-strict")
    assert live.current.rate == 3


def test_the_refusal_allows_for_a_commit_that_was_reverted_and_made_again(tars_fleet, commit, live):
    commit({"rate": 22})
    tars_fleet.roll_back("app")
    commit({"rate": 2})
    output = commit({"rate": 22}, exit_code=1)
    assert "unless you mean to make this change again. To push anyway, add --no-strict." in output


def test_a_partial_revert_is_applied(tars_fleet, commit, live):
    commit({"rate": 999, "level": "DEBUG"})
    tars_fleet.roll_back("app")
    commit({"rate": 2, "level": "DEBUG"})
    assert live.current == App(rate=2, level="DEBUG")


@pytest.mark.parametrize(("rate", "options"), [(999, ["--no-strict"]), (3, [])], ids=["deliberate retry", "new value"])
def test_a_rollback_stops_counting_after_the_next_push(tars_fleet, commit, live, rate, options):
    commit({"rate": 999})
    tars_fleet.roll_back("app")
    commit({"rate": rate}, *options)
    commit({"rate": 4})
    commit({"rate": 999})
    assert live.current.rate == 999
