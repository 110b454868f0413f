"""A worker reports the objects of a joined class that keep old values, and new objects get the worker's values."""

import os
import subprocess
import sys
from queue import Queue
from unittest import mock

import pytest
from pydantic import BaseModel, Field

from tars_settings import Settings, fetch, join
from tars_settings.live.binding import other_objects
from tars_settings.testing import InMemoryFleet
from tests.support.waiting import wait_until


class Db(BaseModel):
    host: str = "db"
    port: int = 1


class App(Settings, service="app"):
    rate: int = Field(1, gt=0)
    level: int = 1
    db: Db = Db()


class Frozen(App, frozen=True):
    pass


@pytest.fixture(autouse=True)
def short_grace(monkeypatch):
    monkeypatch.setattr(other_objects, "GRACE_S", 0.05)


def reported(fleet):
    """Return the keys that operators see as pending a restart."""
    return [key for worker in fleet.workers("app") for key in worker.status.restart]


@pytest.mark.parametrize("create", [App, Frozen, lambda: fetch(App)], ids=["call", "subclass", "fetch"])
def test_a_key_is_pending_a_restart_until_the_outdated_object_has_gone(tars_fleet, create, caplog):
    other = create()
    with join(App) as live:
        result = tars_fleet.push("app", {"rate": 2, "level": 1, "db.port": 2})
        assert (other.rate, other.db.port, live.current.rate) == (1, 1, 2)
        assert "1 pending a restart" in result.summary
        assert reported(tars_fleet) == ["db.port", "rate"]
        tars_fleet.push("app", {"rate": 3})
        assert caplog.text.count("another App object keeps old values") == 1
        del other
        wait_until(lambda: not reported(tars_fleet))


def test_an_outdated_object_is_reported_under_a_manual_clock():
    with InMemoryFleet(manual_clock=True) as fleet, join(App):
        other = App()
        assert "1 pending a restart" in fleet.push("app", {"rate": 2}).summary
        assert other.rate == 1


def test_a_value_that_returns_needs_no_restart(tars_fleet):
    with join(App):
        other = App()
        tars_fleet.push("app", {"rate": 2})
        tars_fleet.push("app", {"rate": other.rate})
        assert not reported(tars_fleet)


def test_an_argument_is_no_old_value(tars_fleet):
    with join(App):
        other = App(rate=7, db={"host": "own"})
        tars_fleet.push("app", {"rate": 2, "db.host": "new", "db.port": 2})
        assert (other.rate, reported(tars_fleet)) == (7, ["db.port"])


def test_snapshots_copies_joined_objects_and_a_dropped_fetch_raise_no_alarm(tars_fleet):
    fetch(App)
    settings = fetch(App)
    with join(settings), join(App) as live:
        held = [live.current, settings.model_copy()]
        assert not tars_fleet.push("app", {"rate": 2}).notes
        assert [it.rate for it in (settings, *held)] == [2, 1, 1]


def test_an_object_that_only_a_reference_cycle_holds_raises_no_alarm(tars_fleet):
    with join(App):
        cycle = [App()]
        cycle.append(cycle)
        del cycle
        assert not tars_fleet.push("app", {"rate": 2}).notes


def test_an_object_that_has_joined_another_host_raises_no_alarm(tars_fleet):
    settings = App()
    tars_fleet.join(settings, instance="hall")
    tars_fleet.join(App)
    assert not tars_fleet.push("app@test", {"rate": 2}).notes
    assert settings.rate == 1


def test_a_simulated_restart_ends_the_previous_object(tars_fleet):
    first, second = App(), App()
    tars_fleet.join(first)
    tars_fleet.join(second)
    assert not tars_fleet.push("app", {"rate": 2}).notes
    assert (first.rate, second.rate) == (1, 2)


def test_a_tests_fleet_ignores_the_objects_from_before_it():
    imported = App()
    with InMemoryFleet():
        of_earlier_test = App()
    with InMemoryFleet() as fleet, join(App):
        assert not fleet.push("app", {"rate": 2}).notes
    assert imported.rate == of_earlier_test.rate == 1


def test_an_object_from_before_the_fleets_variables_were_set_is_reported(request):
    class Early(Settings, service="app"):
        rate: int = 1

    early = Early()
    operator = request.getfixturevalue("operator")
    with join(Early) as live:
        assert live.wait_until_ready(30)
        assert "1 pending a restart" in operator.push("app", {"rate": 2}, force=True).summary
    assert early.rate == 1


def test_the_acknowledgement_waits_for_the_object_of_a_running_job(tars_fleet, monkeypatch):
    monkeypatch.setattr(other_objects, "GRACE_S", 60)
    with join(App) as live:
        jobs = [App()]
        assert tars_fleet.push("app", {"rate": 2}, timeout_s=0.2).waiting
        wait_until(lambda: live.current.rate == 2)
        jobs.clear()
        result = tars_fleet.push("app", {"level": 2})
        assert (result.applied, result.notes) == (("app@test",), [])


def test_a_new_object_has_the_workers_values_in_a_callback(tars_fleet):
    rates = Queue()
    with join(App) as live:
        live.on_change(lambda change: rates.put(App().rate))
        tars_fleet.push("app", {"rate": 2}, for_s=600)
        assert rates.get(timeout=10) == 2


def test_a_new_object_has_temporary_values_until_the_last_class_has_left(tars_fleet):
    with join(App):
        with join(Frozen):
            tars_fleet.push("app", {"rate": 2}, for_s=600)
        assert App().rate == 2
    assert App().rate == 1


def test_the_wait_for_an_outdated_object_ends_although_a_test_has_stopped_the_clock(operator):
    command = [sys.executable, "-m", "tars_settings", "push", "app", "rate=2", "--force", "--timeout", "30s"]
    environment = os.environ | {
        "TARS_SETTINGS_WRITER_KEY": str(operator.config.writer_key),
        "TARS_SETTINGS_STATE_DIR": str(operator.config.state_dir),
    }
    with mock.patch("time.monotonic", return_value=5.0), join(App) as live:
        assert live.wait_until_ready(30)
        other = App()
        output = subprocess.check_output(command, env=environment, text=True)
    assert "1 pending a restart" in output
    assert other.rate == 1
