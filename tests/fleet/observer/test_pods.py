"""What operators see of pods and of their deployment's placeholder (H10)."""

import pytest

from tars_settings import ConfigurationError
from tars_settings.config import resolve_config
from tars_settings.live.worker import LocalWorker
from tars_settings.protocol.events import Disconnected
from tars_settings.testing import InMemoryFleet
from tests.support.command_line import TOPICS, Person
from tests.support.pods import App, list_alarms, pod_fleet


@pytest.fixture
def pods():
    with pod_fleet() as pods:
        pods.start("a")
        yield pods


@pytest.fixture
def ann(pods, tmp_path):
    return Person("ann", tmp_path)


@pytest.mark.parametrize("name", ["Web", "web~a", "0", "web/a"])
def test_a_deployment_needs_a_valid_name(name):
    with pytest.raises(ConfigurationError, match="TARS_SETTINGS_DEPLOYMENT is not a valid name"):
        resolve_config({}, {"TARS_SETTINGS_DEPLOYMENT": name, "TARS_SETTINGS_INSTANCE": "a"})


def test_an_in_memory_fleet_ignores_the_variable(monkeypatch):
    monkeypatch.setenv("TARS_SETTINGS_DEPLOYMENT", "web")
    with InMemoryFleet() as fleet:
        assert fleet.config.deployment == ""


def test_the_scope_of_the_deployment_replaces_that_of_the_host(pods):
    pods.start("c")
    pods.start("b", "jobs")
    assert pods.fleet.push("app@web", {"rate": 7}).applied == ("app@web~a", "app@web~c")
    assert pods.fleet.push("app@a", {"rate": 8}).applied == ()
    assert [live.current.rate for live in pods.running.values()] == [7, 7, 1]


def test_only_a_placeholder_with_the_schema_outlasts_the_pods(pods):
    pods.start("b")
    pods.stop("a")
    assert list_alarms(pods.fleet) == {"web~b": False}
    pods.stop("b")
    assert list_alarms(pods.fleet) == {"web~0": False}
    pods.wait(86_400)
    (placeholder,) = pods.fleet.workers()
    assert placeholder.status.schemas


@pytest.mark.parametrize("ending", ["crash", "kill"])
def test_a_lost_pod_shows_for_ten_minutes_and_the_alarm_of_its_deployment_stays(pods, ending):
    getattr(pods, ending)("a")
    pods.wait(599)
    assert list_alarms(pods.fleet) == {"web~0": True, "web~a": True}
    pods.wait(2)
    assert list_alarms(pods.fleet) == {"web~0": True}
    pods.start("b")
    assert list_alarms(pods.fleet) == {"web~b": False}


def test_a_periodic_status_cancels_the_orderly_exit_of_another_pod(pods):
    pods.start("b")
    pods.stop("b")
    pods.wait(661)
    pods.kill("a")
    assert list_alarms(pods.fleet)["web~0"]


def test_a_host_and_a_deployment_with_one_name_keep_their_own_alarms(pods):
    pods.start("web", deployment="")
    pods.kill("a")
    pods.wait(601)
    assert list_alarms(pods.fleet) == {"web": False, "web~0": True}
    pods.kill("web")
    pods.start("b")
    pods.wait(601)
    assert list_alarms(pods.fleet) == {"web": True, "web~b": False}


def test_each_pod_on_a_shared_volume_has_its_own_first_process(pods, tmp_path):
    for name in ("b", "c"):
        pods.start(name, TARS_SETTINGS_STATE_DIR=str(tmp_path))
    pods.kill("c")
    assert list_alarms(pods.fleet) == {"web~a": False, "web~b": False, "web~c": True}


def test_pods_named_localhost_get_one_name_for_each_state_directory(pods):
    for name in ("b", "b/2", "c"):
        pods.start(name, "jobs", TARS_SETTINGS_INSTANCE="localhost")
    instances = [worker.instance for worker in pods.fleet.workers("app@jobs")]
    assert (len(instances), len(set(instances))) == (3, 2)


def test_a_reconnect_drops_the_pods_that_the_broker_no_longer_has(pods):
    pods.start("b")
    pods.kill("b")
    broker = pods.fleet.broker
    with broker.lock:
        del broker.retained[TOPICS.status("app", "web~b")]
        operator = broker.connections.pop(0)
        operator.deliver(Disconnected("the network has failed"))
    pods.wait(19)
    assert "web~b" in list_alarms(pods.fleet)
    pods.wait(2)
    assert list_alarms(pods.fleet) == {"web~a": False}


def test_get_advises_a_query_of_the_deployment_and_that_works(pods, ann, monkeypatch):
    monkeypatch.setenv("RATE", "55")
    pods.start("b", "jobs")
    assert "query app@jobs." in ann.run("get", "app", "rate").output
    assert ann.run("get", "app@jobs", "rate").stdout == "55\n"


@pytest.mark.parametrize(
    "command",
    [
        "status",
        "status app@web --forget",
        "push app rate=2",
        "push app rate=2 --dry-run",
        "get app rate",
        "list app",
        "explain app rate",
        "check next_release:App",
    ],
)
def test_a_placeholder_reads_as_a_deployment_with_no_pod_online(pods, ann, command, tmp_path, monkeypatch):
    source = "from tars_settings import Settings\nclass App(Settings, service='app'):\n    rate: int = 1\n    new: int"
    (tmp_path / "next_release.py").write_text(source)
    monkeypatch.chdir(tmp_path)
    pods.kill("a")
    pods.wait(601)
    output = ann.run(*command.split()).output
    assert "app@web (no pod online)" in output
    assert "~0" not in output


def test_the_hint_for_a_lost_pod_keeps_the_alarms_of_other_services(pods, ann):
    class Gateway(App, service="gateway"):
        pass

    pods.fleet.join(Gateway, instance="attic").__exit__(ValueError, ValueError(), None)
    pods.kill("a")
    assert "`tars-settings status app --forget`" in ann.type("status", "app", exit_code=1)
    assert ann.read("status", "app", "--forget")["forgotten"] == ["app@web~0", "app@web~a"]
    assert "gateway@attic" in ann.type("status", exit_code=1)


@pytest.mark.parametrize(("ending", "alarms"), [("crash", {"cron~0": True}), ("stop", {})])
def test_a_job_that_ends_before_its_first_status_leaves_a_placeholder_only_for_a_crash(monkeypatch, ending, alarms):
    monkeypatch.setattr(LocalWorker, "pending_messages", lambda _: ())
    with pod_fleet() as pods:
        pods.start("a", "cron")
        getattr(pods, ending)("a")
        pods.wait(700)
        assert list_alarms(pods.fleet) == alarms
