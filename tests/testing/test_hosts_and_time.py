"""An in-memory fleet runs workers on several hosts, on a clock that the test controls."""

import os
import tempfile
from collections.abc import Iterator
from pathlib import Path
from threading import Event
from unittest.mock import patch

import pytest

from tars_settings import ConfigurationError, Fleet, PushError, Settings, fetch
from tars_settings.fleet.roll_call import RollCall
from tars_settings.testing import InMemoryFleet
from tests.support.waiting import wait_until
from tests.support.worker_internals import count_threads_in


class App(Settings, service="app"):
    rate: int = 1


@pytest.fixture
def fleet() -> Iterator[InMemoryFleet]:
    with InMemoryFleet(manual_clock=True) as fleet:
        yield fleet


@pytest.mark.parametrize(("manual_clock", "revisions"), [(False, [3, 2, 1]), (True, [62, 2, 1])])
def test_revisions_count_seconds_only_on_a_manual_clock(manual_clock: bool, revisions: list[int]) -> None:
    with InMemoryFleet(manual_clock=manual_clock) as fleet:
        for rate, seconds in enumerate((0, 0, 60)):
            fleet.advance(seconds)
            fleet.push("app", {"rate": rate})
        assert [push.epoch for push in fleet.history("app")] == revisions


@pytest.mark.parametrize("manual_clock", [False, True])
def test_advance_expires_a_temporary_override(manual_clock: bool) -> None:
    with InMemoryFleet(manual_clock=manual_clock) as fleet:
        live = fleet.join(App)
        fleet.advance(86_400)
        assert fleet.push("app", {"rate": 2}, for_s=3600).applied == ("app@test",)
        fleet.advance(1800)
        assert live.current.rate == 2
        fleet.advance(1801)
        assert (live.current.rate, fleet.values("app"), fleet.problems) == (1, {}, ())
        with pytest.raises(PushError, match="has already expired"):
            fleet.roll_back("app")


def test_a_ttl_is_exact_on_a_manual_clock_across_a_restart(fleet: InMemoryFleet) -> None:
    fleet.join(App)
    fleet.push("app", {"rate": 2}, for_s=2)
    fleet.advance(1)
    live = fleet.join(App)
    assert live.current.rate == 2
    assert [worker.name for worker in fleet.workers()] == ["app@test"]
    fleet.advance(1)
    assert live.current.rate == 1


def test_workers_have_their_own_identity_and_disk(fleet: InMemoryFleet) -> None:
    environment, settings = dict(os.environ), App()
    fleet.join(settings, instance="one", groups=["east"])
    two = fleet.join(App, instance="two")
    assert dict(os.environ) == environment
    assert [(worker.name, worker.status.state) for worker in fleet.workers()] == [
        ("app@one", "ready"),
        ("app@two", "ready"),
    ]
    assert [setting.info.key for setting in fleet.settings("app")] == ["rate"]
    fleet.push("app@east", {"rate": 5})
    assert (settings.rate, two.current.rate) == (5, 1)
    for instance, rate in {"one": 5, "two": 1}.items():
        with patch.dict(os.environ, fleet.environment(instance, ["east"])):
            assert App().rate == rate


def test_settle_waits_for_health_reports_and_for_closed_workers(fleet: InMemoryFleet) -> None:
    live = fleet.join(App)
    live.set_problem("disk", "full")
    fleet.settle()
    assert fleet.workers()[0].status.problems == ("disk: full",)
    live.close()
    fleet.settle()
    assert not fleet.workers()[0].is_online


def test_members_configured_by_the_environment_use_the_clock_of_the_fleet(fleet: InMemoryFleet) -> None:
    fleet.push("app", {"rate": 2})
    fleet.advance(1000)
    with Fleet() as operator:
        operator.push("app", {"rate": 3}, force=True)
    fleet.settle()
    second, first = fleet.history("app")
    assert (second.at - first.at, fetch(App).rate) == (1000, 3)


def test_two_fleets_are_independent_and_close_in_any_order() -> None:
    environment = dict(os.environ)
    first, second = InMemoryFleet().__enter__(), InMemoryFleet().__enter__()
    try:
        lives = [fleet.join(App) for fleet in (first, second)]
        for fleet in (first, second):
            fleet.push("app", {"rate": 2}, for_s=3600)
        first.advance(3600)
        assert [live.current.rate for live in lives] == [1, 2]
        first.__exit__()
        second.push("app", {"rate": 3})
        assert (lives[1].current.rate, fetch(App).rate) == (3, 3)
    finally:
        first.__exit__()
        second.__exit__()
    assert dict(os.environ) == environment


def test_state_is_in_the_temporary_directory_and_not_synced(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    with patch("os.fsync") as fsync, InMemoryFleet() as fleet:
        fleet.join(App)
        fleet.push("app", {"rate": 2})
        assert list(tmp_path.rglob("replica.db"))
    assert not fsync.called
    assert not list(tmp_path.iterdir())


def test_closing_waits_for_the_roll_call_that_may_write_to_the_state_directory(monkeypatch: pytest.MonkeyPatch) -> None:
    has_begun, has_ended = Event(), Event()

    def check_until_awaited() -> None:
        has_begun.set()
        wait_until(lambda: count_threads_in(RollCall.wait_until_stopped))
        has_ended.set()

    with InMemoryFleet() as fleet:
        monkeypatch.setattr(fleet.session.roll_call, "check_suspects", check_until_awaited)
        fleet.session.roll_call.start()
        assert has_begun.wait(60)
    assert has_ended.is_set()


def test_invalid_arguments_are_rejected(fleet: InMemoryFleet) -> None:
    with pytest.raises(ValueError, match="cannot advance"):
        fleet.advance(-1)
    with pytest.raises(ConfigurationError, match="not a valid name"):
        fleet.join(App, instance="No Name")


@pytest.mark.parametrize("seconds", [float("inf"), float("nan")])
def test_the_clock_advances_only_by_a_finite_time(fleet: InMemoryFleet, seconds: float) -> None:
    with pytest.raises(ValueError, match="expected a finite number"):
        fleet.advance(seconds)


def test_joining_again_restarts_only_the_same_class_on_the_same_host(fleet: InMemoryFleet) -> None:
    class Other(Settings, service="app"):
        rate: int = 1

    lives = [fleet.join(App()), fleet.join(App), fleet.join(Other), fleet.join(App, instance="two")]
    fleet.push("app", {"rate": 2})
    assert [live.current.rate for live in lives] == [1, 2, 2, 2]


def test_the_groups_of_the_environment_stay_but_another_fleet_does_not(monkeypatch: pytest.MonkeyPatch) -> None:
    for name, value in {"GROUPS": "east", "ROOT_ID": "0" * 32, "FOLLOW": "no"}.items():
        monkeypatch.setenv(f"TARS_SETTINGS_{name}", value)
    with InMemoryFleet() as fleet:
        fleet.push("app@east", {"rate": 2})
        assert (fetch(App).rate, fleet.join(App).current.rate) == (2, 1)


def test_closing_an_inner_fleet_leaves_the_workers_of_the_outer_one(fleet: InMemoryFleet) -> None:
    earlier = fleet.join(App)
    with InMemoryFleet() as inner:
        later, own = fleet.join(App, instance="two"), inner.join(App).watch()
    assert list(own) == []
    fleet.push("app", {"rate": 2})
    assert (earlier.current.rate, later.current.rate, fetch(App).rate) == (2, 2, 2)


def test_a_fleet_that_stays_busy_is_a_timeout(fleet: InMemoryFleet) -> None:
    with patch.object(fleet.broker, "wait_until_quiet", return_value=False):
        for action in (fleet.settle, lambda: fleet.advance(1), lambda: fleet.join(App)):
            with pytest.raises(TimeoutError, match="did not settle"):
                action()


def test_a_worker_that_does_not_get_ready_is_a_timeout(fleet: InMemoryFleet) -> None:
    with (
        patch("tars_settings.Live.wait_until_ready", return_value=False),
        pytest.raises(TimeoutError, match="the worker on 'slow' was not ready"),
    ):
        fleet.join(App, instance="slow")
