"""A fleet without a broker behaves as a real one, and leaves nothing behind."""

import os
import threading
import time
from pathlib import Path

import pytest
from pydantic import Field, SecretStr

from tars_settings import Fleet, PushError, Settings, fetch, join
from tars_settings.testing import InMemoryFleet
from tars_settings.testing.clock import FakeClock
from tests.support.runtimes import SkewedClock, change_runtime
from tests.support.waiting import wait_until


class SttSettings(Settings, service="stt-worker"):
    vad_threshold: float = Field(default=0.5, ge=0, le=1)
    api_key: SecretStr | None = None


class OtherSettings(Settings, service="stt-worker"):
    volume: int = 5


def test_a_push_is_in_use_when_it_returns(tars_fleet: InMemoryFleet) -> None:
    with join(SttSettings) as live, join(OtherSettings) as other:
        result = tars_fleet.push("stt-worker", {"vad_threshold": 0.6, "volume": 7, "api_key": SecretStr("hunter2")})
        assert result.applied == ("stt-worker@test",)
        assert (live.current.vad_threshold, other.current.volume) == (0.6, 7)
        assert SttSettings().vad_threshold == 0.6, "it is also stored on this host"
        tars_fleet.roll_back("stt-worker")
        assert live.current.vad_threshold == 0.5


def test_a_rollback_with_a_reason_is_still_known_as_one(tars_fleet: InMemoryFleet) -> None:
    tars_fleet.push("stt-worker", {"volume": 6})
    for _ in range(2):
        tars_fleet.roll_back("stt-worker", reason="too loud")
        assert [push.reason for push in tars_fleet.history("stt-worker")] == ["take back push 1: too loud", ""]


def test_equal_pushes_of_two_people_with_one_key_are_taken_back_one_by_one(tars_fleet: InMemoryFleet) -> None:
    for by in ("ann", "ben"):
        tars_fleet.push("stt-worker", {"volume": 6}, by=by)
    tars_fleet.roll_back("stt-worker")
    assert tars_fleet.values("stt-worker") == {"volume": 6}


def test_a_worker_whose_clock_is_ahead_does_not_use_a_temporary_value(tars_fleet: InMemoryFleet) -> None:
    with join(SttSettings) as live:
        change_runtime(tars_fleet, clock=SkewedClock(-3600))  # The operator's clock is behind.
        result = tars_fleet.push("stt-worker", {"vad_threshold": 0.6}, for_s=600)
        assert live.current.vad_threshold == 0.5
    assert not result.applied
    assert "its clock" in result.refused[0].message


def test_a_temporary_value_that_was_taken_back_does_not_return_if_the_operators_clock_is_ahead(
    tars_fleet: InMemoryFleet,
) -> None:
    now = int(time.time()) + 3600
    change_runtime(tars_fleet, clock=FakeClock(stopped_at=now))
    with join(SttSettings) as live:
        tars_fleet.push("stt-worker", {"vad_threshold": 0.6}, for_s=600)
        assert live.current.vad_threshold == 0.6
        tars_fleet.roll_back("stt-worker")
    assert [push.at for push in tars_fleet.history("stt-worker")] == [now] * 2
    with join(SttSettings) as live:
        seen = [live.current.vad_threshold]
        live.on_change(lambda change: seen.append(change.new.vad_threshold))
        assert live.wait_until_ready(5)
        assert seen == [0.5]


def test_values_can_be_pushed_before_a_worker_joins(tars_fleet: InMemoryFleet) -> None:
    tars_fleet.push("stt-worker", {"vad_threshold": 0.6})
    assert fetch(SttSettings).vad_threshold == 0.6
    with join(SttSettings) as live:
        assert live.wait_until_ready(5)
        assert live.current.vad_threshold == 0.6


def test_mistakes_of_an_operator_are_errors(tars_fleet: InMemoryFleet) -> None:
    with join(SttSettings) as live:
        with pytest.raises(PushError, match="no setting vad_treshold"):
            tars_fleet.push("stt-worker", {"vad_treshold": 0.6})
        with pytest.raises(PushError, match="must be at most 1"):
            tars_fleet.push("stt-worker", {"vad_threshold": 7})
        result = tars_fleet.push("stt-worker", {"vad_threshold": 7}, force=True)
        assert [(refusal.worker, refusal.key) for refusal in result.refused] == [("stt-worker@test", "vad_threshold")]
        assert live.current.vad_threshold == 0.5


def test_a_check_refuses_the_asterisks_of_a_secret(tars_fleet: InMemoryFleet) -> None:
    with join(SttSettings):
        wait_until(tars_fleet.workers)
        with pytest.raises(PushError, match="the value of api_key is masked"):
            tars_fleet.check("stt-worker", {"api_key": "**********"})


def test_the_program_under_test_can_be_an_operator(tars_fleet: InMemoryFleet) -> None:
    with join(SttSettings) as live, Fleet() as fleet:
        live.wait_until_ready(5)
        fleet.push("stt-worker", {"vad_threshold": 0.6}, force=True)
        tars_fleet.refresh()
        assert tars_fleet.values("stt-worker") == {"vad_threshold": 0.6}


def test_nothing_remains(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TARS_SETTINGS_INSTANCE", "laptop")
    monkeypatch.setenv("TARS_SETTINGS_FOLLOW", "no")
    environment, threads = dict(os.environ), set(threading.enumerate())
    with InMemoryFleet() as fleet, InMemoryFleet() as other:
        live = join(SttSettings).start()
        other.push("stt-worker", {"vad_threshold": 0.6})
        assert fleet.values("stt-worker") == {}
        directory = Path(os.environ["TARS_SETTINGS_STATE_DIR"])
    assert dict(os.environ) == environment
    wait_until(lambda: threads.issuperset(threading.enumerate()))
    assert not directory.exists()
    assert live.current.vad_threshold == 0.6


def test_a_push_before_any_worker_needs_no_option_although_pushes_are_strict(tars_fleet):
    class Mailer(Settings, service="mailer"):
        password: SecretStr

    with pytest.raises(PushError):
        tars_fleet.push("mailer", {"password": "sesame"}, strict=True)
    tars_fleet.push("mailer", {"password": "sesame"})
    live = tars_fleet.join(Mailer)
    with pytest.raises(PushError, match="erases it"):
        tars_fleet.push("mailer", {"password": ""})
    assert live.current.password.get_secret_value() == "sesame"
