"""During a rollout, each canary pod that shuts down needs a replacement in its deployment (H10)."""

import pytest

from tars_settings.fleet.observer.observer import Departure
from tars_settings.fleet.rollout.monitor import Monitor
from tars_settings.fleet.snapshot import Worker
from tars_settings.protocol.status import Status
from tests.support.pods import pod_fleet


@pytest.fixture
def pods():
    with pod_fleet() as pods:
        pods.start("a")
        pods.start("b")
        yield pods


@pytest.mark.parametrize(
    ("steps", "passes"),
    [
        ("stop a, start c", True),
        ("start c, start d, stop a, stop b", True),
        ("stop a, start a", True),
        ("stop a", False),
        ("stop a, stop b, start c", False),
        ("stop a, start c jobs", False),
        ("crash a, start c", False),
        ("kill a, start c", False),
        ("abandon a, start c", False),
        ("start c, crash c", False),
        ("crash_at_startup c", False),
        ("stop a, start c, stop c, start d", False),
        ("stop a, start a, stop a, start c", False),
    ],
)
def test_each_canary_pod_may_be_replaced_once(pods, steps, passes):
    assert pods.passes_canary(7, steps.split(", ")) == passes


@pytest.mark.parametrize(
    ("steps", "passes"),
    [
        ("stop a/2, abandon a", True),
        ("abandon a/2, stop a", True),
        ("abandon a/2, abandon a", False),
        ("crash a/2, stop a", False),
        ("stop a/2, kill a", False),
    ],
)
def test_a_pool_may_be_replaced_if_one_process_confirms_its_exit_and_none_crashes(pods, steps, passes):
    pods.start("a/2")
    assert pods.passes_canary(7, [*steps.split(", "), "start c"]) == passes


def test_a_crash_from_before_the_rollout_does_not_abort_it(pods):
    pods.crash("a")
    assert pods.passes_canary(7, [])


@pytest.mark.parametrize("has_applied", [True, False])
def test_a_pod_may_be_replaced_only_after_it_has_applied_the_values(has_applied):
    old, new = (Worker("app", f"web~{name}", Status("ready", run=name)) for name in "ab")
    monitor = Monitor()
    monitor.begin_stage("app@web", [old], now_s=0)
    monitor.record_applied([old.name] if has_applied else [])
    monitor.find_problems([new], [Departure(at_s=1, worker=old, is_clean=True)])
    assert (not monitor.find_disconnected([new], until_s=2)) == has_applied
    assert monitor.has_restarted(new) == has_applied, "its counts are gone, so an untested stage gets a warning"
