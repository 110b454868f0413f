"""`rollback` undoes only the push that the operator means, and prints the values that result."""

import json
import re

import pytest
from pydantic import SecretStr

from tars_settings import PushError, Settings
from tests.support.command_line import Person


class App(Settings, service="app"):
    rate: int = 1
    debug: bool = False
    token: SecretStr = SecretStr("")


class Other(Settings, service="other"):
    voice: str = "amy"


@pytest.fixture
def live(tars_fleet):
    return tars_fleet.join(App, instance="kitchen", groups=["east"])


@pytest.fixture
def operator(tars_fleet, tmp_path):
    return Person("ann", tmp_path)


@pytest.mark.parametrize("scope", ["_all", "app@east", "app@kitchen"])
def test_a_later_push_to_another_scope_needs_a_revision(tars_fleet, live, operator, scope):
    tars_fleet.push("app", {"rate": 5})
    tars_fleet.push(scope, {"debug": True})
    with pytest.raises(PushError, match=f"went to {scope}") as refusal:
        tars_fleet.roll_back("app")
    commands = re.findall("`tars-settings (.+?)`", str(refusal.value))
    assert re.findall("`tars-settings (.+?)`", operator.type("rollback", "app", exit_code=1)) == commands
    assert (live.current.rate, live.current.debug) == (5, True)

    operator.type(*commands[0].split())
    assert (live.current.rate, live.current.debug) == (5, False)


def test_the_undo_of_another_scopes_rollback_is_not_advised(tars_fleet, live, operator):
    tars_fleet.push("app", {"rate": 5})
    tars_fleet.push("app@east", {"debug": True})
    tars_fleet.roll_back("app@east")
    (command,) = re.findall("`tars-settings (.+?)`", operator.type("rollback", "app", exit_code=1))
    operator.type(*command.split())
    assert (live.current.rate, live.current.debug) == (1, False)


def test_earlier_pushes_and_those_for_other_services_do_not_count(tars_fleet, live):
    tars_fleet.join(Other)
    tars_fleet.push("app@east", {"debug": True})
    tars_fleet.push("app", {"rate": 5})
    tars_fleet.push("_all", {"voice": "bob"})
    tars_fleet.roll_back("app")
    assert (live.current.rate, live.current.debug) == (1, True)


@pytest.mark.parametrize("options", [[], ["--yes"]])
def test_an_unconfirmed_rollback_prints_the_values_without_secrets(tars_fleet, live, operator, options):
    tars_fleet.push("app", {"rate": 4, "token": "first-sesame"})
    tars_fleet.push("app", {"rate": 5, "token": "second-sesame"})
    output = operator.type("rollback", "app", *options)
    assert re.search(r"rate: +5 \S+ 4", output)
    assert "token" in output
    assert "sesame" not in output


def test_json_is_one_object_with_the_result_and_the_differences(tars_fleet, live, operator):
    tars_fleet.push("app", {"rate": 5, "token": "sesame"})
    output = operator.run("rollback", "app", "--json", "--timeout", "5s").stdout
    result = json.loads(output)
    assert result["is_ok"]
    assert [difference["key"] for difference in result["differences"]] == ["rate", "token"]
    assert "sesame" not in output
