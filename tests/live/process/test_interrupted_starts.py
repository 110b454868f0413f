"""A process can end at any moment of its start, and its status stays true."""

import subprocess
import sys
from itertools import product

import pytest

from tars_settings import Settings, fetch
from tests.support.history import ROOT
from tests.support.waiting import wait_until

BEFORE_THE_CONNECTION = "first-connecting"
FIRST_SESSION = ["first-connected", "first-catching-up"]
RECONNECT = ["first-closed", "second-connecting", "second-connected", "second-catching-up"]
"""A second class causes this, because the last will must name it."""

PROBLEMS = {
    "clean": (),
    "unclosed": (),
    "crash": ("exited with FileNotFoundError",),
    "unclosed-crash": ("exited with FileNotFoundError",),
    "kill": ("the connection was lost",),
}


class Api(Settings, service="api"):
    rate: int = 1


@pytest.fixture(params=[False, True], ids=["defaults", "pushed"])
def has_values(request, operator):
    """Whether the service has a pushed value, which is then in the host's cache."""
    if request.param:
        operator.push("api", {"rate": 2}, force=True)
        assert fetch(Api, timeout_s=30).rate == 2
    return request.param


def run(moment, ending, classes=1):
    """Run a worker to its end. Return for how many seconds its start would have waited for a broker that is down."""
    command = [sys.executable, "-m", "tests.support.interrupted_start", moment, ending, str(classes)]
    process = subprocess.run(command, capture_output=True, text=True, check=False, cwd=ROOT)
    assert process.returncode == bool(PROBLEMS[ending]), process.stderr
    assert "AssertionError" not in process.stderr
    return max(map(float, process.stdout.split()), default=0)


def wait_for_last_status(operator, ending):
    expected = [("offline", PROBLEMS[ending])]
    wait_until(lambda: [(it.status.state, it.status.problems) for it in operator.workers("api")] == expected)


@pytest.mark.parametrize("ending", ["clean", "crash"])
@pytest.mark.parametrize(("moment", "classes"), [*product(FIRST_SESSION, [1, 2]), *product(RECONNECT, [2])])
def test_a_process_that_has_reached_the_broker_says_how_it_ended(operator, has_values, moment, classes, ending):
    run(moment, ending, classes)
    wait_for_last_status(operator, ending)


@pytest.mark.parametrize("ending", ["crash", "unclosed-crash", "kill"])
@pytest.mark.parametrize("classes", [1, 2])
def test_a_crash_before_the_connection_is_reported_by_the_second_start(operator, has_values, classes, ending):
    run(BEFORE_THE_CONNECTION, ending, classes)
    wait_s = run(BEFORE_THE_CONNECTION, ending, classes)
    assert wait_s == (1 if ending == "kill" and not has_values else 5)
    wait_for_last_status(operator, ending)


@pytest.mark.parametrize("classes", [1, 2])
def test_a_start_after_a_clean_exit_does_not_wait_for_the_network(operator, has_values, classes):
    assert [run(BEFORE_THE_CONNECTION, "clean", classes) for _ in range(2)] == [0, 0]
    operator.refresh()
    assert operator.workers("api") == []


def test_a_job_that_never_closes_its_handle_waits_only_if_it_has_pushed_values(has_values):
    assert [run(BEFORE_THE_CONNECTION, "unclosed") for _ in range(2)] == [0, 5 if has_values else 0]
