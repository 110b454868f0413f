"""`history` and `explain` name the right cause after an operator or a worker has left."""

import pytest

from tests.fleet.members import ApiSettings, colleague, owned_fleet
from tests.support.command_line import Person


@pytest.fixture
def fleet():
    with owned_fleet() as fleet:
        yield fleet


@pytest.fixture
def owner(fleet) -> Person:
    return Person("test", fleet.config.state_dir.parent)


@pytest.fixture
def pushes_by_ben(fleet) -> None:
    """More than a journal keeps."""
    fleet.join(ApiSettings)
    with colleague(fleet, "ben") as ben:
        for rate in range(2, 16):
            ben.push("api", {"rate": rate})
            fleet.refresh()


@pytest.mark.usefixtures("pushes_by_ben")
def test_history_says_that_a_revoked_key_has_lost_its_pushes(fleet, owner: Person) -> None:
    fleet.keys.revoke("ben")
    output = owner.type("history", "api")
    assert output.count("discarded: key revoked") == 14
    assert "concurrent" not in output


@pytest.mark.usefixtures("pushes_by_ben")
def test_history_calls_no_push_of_a_removed_key_discarded(fleet, owner: Person) -> None:
    fleet.keys.remove("ben")
    output = owner.type("history", "api")
    assert "key removed" in output
    assert "discarded" not in output


def test_explain_says_first_that_a_worker_is_offline(fleet, owner: Person) -> None:
    live = fleet.join(ApiSettings, instance="pi")
    assert "offline" not in owner.type("explain", "api@pi", "rate")
    live.close()
    fleet.settle()
    fleet.push("api", {"rate": 2})
    output = owner.type("explain", "api@pi", "rate")
    assert (output.index("api@pi is offline"), output.count("may hold other values")) == (0, 1)
    assert owner.type("explain", "api@pi", exit_code=2).startswith("Error: api@pi is offline")
