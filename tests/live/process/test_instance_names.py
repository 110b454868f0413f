"""A worker keeps the name that it got from its host, and never adopts one that was chosen for another worker."""

import os
import socket
from collections.abc import Callable
from pathlib import Path

import pytest

from tars_settings import Fleet, Settings, fetch, join
from tars_settings.config import default_instance
from tars_settings.live.process import local_process
from tars_settings.storage.process_number import ProcessNumber, claim_process_number
from tests.support.fleets import BrokerFleet, WorkerProcess
from tests.support.processes import run_in_child
from tests.support.waiting import wait_until

Start = Callable[..., WorkerProcess]
Run = Callable[..., int]


class AppSettings(Settings, service="app"):
    rate: int = 1


@pytest.fixture(autouse=True)
def _new_process(monkeypatch: pytest.MonkeyPatch) -> None:
    """Forked workers would otherwise know the names that earlier tests have derived."""
    monkeypatch.setattr("tars_settings.config._derived_instances", set())


@pytest.fixture
def run(start_worker: Start, monkeypatch: pytest.MonkeyPatch) -> Run:
    """Run a worker in a new process under a hostname, and return its rate. All runs share a state directory."""

    def run(hostname: str, instance: str = "") -> int:
        monkeypatch.setattr(socket, "gethostname", lambda: hostname)
        worker = start_worker(AppSettings, TARS_SETTINGS_INSTANCE=instance)
        wait_until(lambda: worker.state.status.state == "ready")
        rate: int = worker.state.settings["rate"]
        worker.stop()
        return rate

    return run


def test_a_worker_does_not_adopt_the_name_that_was_chosen_for_another(operator: Fleet, run: Run) -> None:
    operator.push("app@web1-canary", {"rate": 9}, force=True)
    operator.push("app@web1-example-com", {"rate": 2}, force=True)
    assert run("web1.example.com", "web1-canary") == 9
    assert run("web1.example.com") == 2


def test_a_chosen_name_cannot_be_adopted_while_its_worker_starts(
    fleet: BrokerFleet, monkeypatch: pytest.MonkeyPatch
) -> None:
    names_for_others = []

    def claim(directory: Path, name: str) -> ProcessNumber:
        number = claim_process_number(directory, name)
        names_for_others.append(default_instance(directory))
        return number

    monkeypatch.setattr(local_process, "claim_process_number", claim)
    monkeypatch.setattr(socket, "gethostname", lambda: "web1.lan")
    monkeypatch.setenv("TARS_SETTINGS_INSTANCE", "web1-canary")
    with join(AppSettings):
        assert names_for_others == ["web1-lan"]


def test_a_worker_keeps_its_name_in_other_domains_even_without_a_record_of_its_host(
    fleet: BrokerFleet, operator: Fleet, run: Run
) -> None:
    operator.push("app@hall-lan", {"rate": 9}, force=True)
    assert [run("hall.lan"), run("hall.home")] == [9, 9]
    (fleet.state_dir() / "hall-lan.host").unlink()  # Early releases wrote none.
    assert [run("hall.home"), run("hall.office")] == [9, 9]


@pytest.mark.parametrize("instance", ["attic", "attic-lan"])
def test_a_worker_that_was_given_the_name_of_its_host_keeps_it_without_the_variable(
    operator: Fleet, run: Run, instance: str
) -> None:
    operator.push(f"app@{instance}", {"rate": 9}, force=True)
    assert [run("attic.lan", instance), run("attic.home")] == [9, 9]


def test_a_worker_keeps_its_name_if_the_domain_changes_before_its_first_join(operator: Fleet, run: Run) -> None:
    def first_start() -> None:
        operator.__exit__(None, None, None)  # The child has inherited it.
        del os.environ["TARS_SETTINGS_INSTANCE"]
        socket.gethostname = lambda: "pi.localdomain"
        settings = fetch(AppSettings)
        socket.gethostname = lambda: "pi.lan"
        with join(settings):
            pass

    operator.push("app@pi-localdomain", {"rate": 9}, force=True)
    run_in_child(first_start)
    assert run("pi.lan") == 9
