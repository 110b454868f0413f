"""A broker that only another service's worker has restored gives a new host no defaults."""

import re
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

from tars_settings import BrokerError, Settings, fetch, join
from tars_settings.integrations import wsgi
from tars_settings.live.run import start_steps
from tests.support.waiting import wait_until

DEFAULT, PUSHED = 30, 365
GAP = "the broker lacks what .* has pushed to job"


class Job(Settings, service="job"):
    keep_days: int = DEFAULT


class Other(Settings, service="other"):
    size: int = 1


class Unpushed(Settings, service="unpushed"):
    size: int = 1


def manifests(fleet):
    return [topic for topic in fleet.broker.retained() if "/_manifest/" in topic]


@pytest.fixture
def partly_restored(fleet):
    with fleet.operator() as operator:
        operator.push("job", {"keep_days": PUSHED}, force=True)
    wait_until(lambda: manifests(fleet))
    with join(Other) as live:
        assert live.wait_until_ready(60)
        fleet.broker.restart(empty=True)
        wait_until(lambda: any(topic.endswith("/_trust") for topic in fleet.broker.retained()))
    return fleet


def test_a_new_host_refuses_to_start_until_the_journal_is_restored(partly_restored, monkeypatch):
    assert fetch(Unpushed, timeout_s=60).size == 1
    with pytest.raises(BrokerError, match=GAP):
        fetch(Job, timeout_s=1)

    monkeypatch.setattr(start_steps, "MAX_STARTUP_WAIT_S", 1)
    with closing(join(Job)) as live, pytest.raises(BrokerError, match=GAP):
        wsgi.SettingsMiddleware(lambda *_: [], live)

    with ThreadPoolExecutor() as pool:
        waiting = pool.submit(fetch, Job, timeout_s=60)
        with partly_restored.operator():
            assert waiting.result().keep_days == PUSHED


def test_a_push_from_a_host_without_the_journal_accepts_its_loss(partly_restored):
    with partly_restored.operator("new-laptop") as operator:
        operator.push("job", {"keep_days": 7}, force=True)
        assert not operator.problems
    assert fetch(Job, timeout_s=60).keep_days == 7


def test_any_command_lists_the_journals_that_were_pushed_without_a_manifest(fleet):
    with fleet.operator() as operator:
        operator.push("job", {"keep_days": PUSHED}, force=True)
    wait_until(lambda: manifests(fleet))
    fleet.broker.forget(*manifests(fleet))
    with fleet.operator("new-laptop"):
        pass
    wait_until(lambda: manifests(fleet))


def test_an_operator_without_the_journal_sees_the_gap_and_saves_nothing(partly_restored):
    with partly_restored.operator("new-laptop") as operator:
        (problem,) = operator.problems
        assert re.match(GAP, problem)
        with pytest.raises(BrokerError, match=GAP):
            operator.export()
    with partly_restored.operator():
        pass
    with partly_restored.operator("new-laptop") as operator:
        assert not operator.problems
        assert operator.export()
