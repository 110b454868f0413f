"""`apply` claims a match only if it is true, and succeeds only if online workers have finished, also on a rerun."""

import os
import signal
import subprocess
import sys
import threading

import pytest

from tars_settings import Settings
from tars_settings.fleet.pipeline import PushPipeline
from tars_settings.fleet.session import Session
from tests.support import slow_loads
from tests.support.waiting import wait_until


class App(Settings, service="app"):
    rate: int = 1
    debug: bool = False
    quotas: dict[str, int] = {"guest": 1}
    limits: dict[str, int] = {}


def test_a_deleted_line_that_stays_in_effect_is_no_match(tars_fleet, commit):
    live = tars_fleet.join(App)
    commit({"rate": 2, "debug": True})
    output = commit({"rate": 2})
    assert live.current.debug
    assert "keeps debug of app" in output
    assert "match" not in output


def test_a_dict_differs_only_if_workers_have_default_entries_that_the_files_lack(tars_fleet, commit):
    live = tars_fleet.join(App)
    tars_fleet.push("app", {"quotas.ann": 2, "limits.ann": 2})
    commit({"limits": {"ann": 2}}, "--dry-run")
    commit({"quotas": {"ann": 2}}, "--dry-run", exit_code=4)
    commit({"quotas": {"ann": 2}})
    assert live.current.quotas == {"ann": 2}


def test_a_push_during_the_run_is_no_match(tars_fleet, commit, monkeypatch):
    live, publish = tars_fleet.join(App), PushPipeline.publish
    commit({"rate": 2})

    def publish_and_interfere(*arguments, **options):
        monkeypatch.setattr(PushPipeline, "publish", publish)
        result = publish(*arguments, **options)
        tars_fleet.settle()
        tars_fleet.push("app", {"rate": 9})
        return result

    monkeypatch.setattr(PushPipeline, "publish", publish_and_interfere)
    assert "still differ" in commit({"rate": 2, "debug": True}, exit_code=1)
    assert live.current.rate == 9


@pytest.fixture
def loading(ann, workers, tmp_path, monkeypatch):
    """A process whose callback is still loading the model of an earlier `apply`."""
    monkeypatch.chdir(tmp_path)
    (tmp_path / "fleet.yaml").write_text("stt: {model: base}")
    slow_loads.hold("base")
    variables = os.environ | workers.environment("one")
    with subprocess.Popen([sys.executable, "-P", slow_loads.__file__], env=variables, stdin=subprocess.PIPE) as process:
        try:
            workers.wait_for("one", "stt")
            ann.type("apply", "fleet.yaml", "--timeout", "1s", exit_code=1)
            wait_until(lambda: "swap_model" in ann.run("status", "stt").output, timeout_s=10)
            yield process
        finally:
            process.kill()


@pytest.fixture
def during_the_wait(monkeypatch):
    """Takes a step to run when the next command starts to wait for the workers."""
    steps, wait_for_news = [], Session.wait_for_news

    def run_step_and_wait(session, seen, timeout_s):
        if steps and seen is not None and threading.current_thread() is threading.main_thread():
            steps.pop()()
        return wait_for_news(session, seen, timeout_s)

    monkeypatch.setattr(Session, "wait_for_news", run_step_and_wait)
    yield steps.append
    assert not steps, "the command has not waited"


def test_a_rerun_fails_until_the_callback_has_ended(ann, loading, during_the_wait, tmp_path):
    result = ann.read("apply", tmp_path / "fleet.yaml", "--timeout", "1s", exit_code=1)
    assert [call["worker"] for call in result["running"]] == ["stt@one"]
    during_the_wait(lambda: slow_loads.release("base"))
    assert ann.read("apply", tmp_path / "fleet.yaml") == {"refused": []}


def test_a_rerun_fails_if_the_worker_is_killed_meanwhile(ann, loading, during_the_wait, tmp_path):
    during_the_wait(loading.kill)
    assert ann.read("apply", tmp_path / "fleet.yaml", exit_code=1)["left"] == ["stt@one"]


def test_a_load_in_another_scope_is_not_awaited(ann, loading, tmp_path):
    (tmp_path / "host.yaml").write_text("stt@one: {}")
    ann.type("apply", tmp_path / "host.yaml", "--timeout", "1s")


def test_a_rerun_fails_while_an_online_worker_lacks_the_values(ann, loading, tmp_path):
    loading.send_signal(signal.SIGSTOP)
    (tmp_path / "fleet.yaml").write_text("stt: {model: base, beam: 2}")
    ann.type("apply", tmp_path / "fleet.yaml", "--timeout", "1s", "--force", exit_code=1)
    assert ann.read("apply", tmp_path / "fleet.yaml", "--timeout", "1s", exit_code=1)["waiting"] == ["stt@one"]
