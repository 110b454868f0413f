"""Scripts that read the settings once (case W11)."""

import pytest

from tars_settings import Settings, fetch
from tests.support.fleets import BrokerFleet


class CronSettings(Settings, service="cron"):
    keep_days: int = 7
    verbose: bool = False


def test_a_script_gets_the_newest_values_also_if_no_worker_ever_ran_on_its_host(fleet: BrokerFleet) -> None:
    with fleet.operator() as operator:
        for keep_days in (8, 9):
            operator.push("cron", {"keep_days": keep_days}, force=True)
            assert fetch(CronSettings).keep_days == keep_days
        assert operator.workers() == []
    assert CronSettings().keep_days == 9


def test_without_a_broker_a_script_uses_the_stored_values_and_logs_that(
    fleet: BrokerFleet, caplog: pytest.LogCaptureFixture
) -> None:
    with fleet.operator() as operator:
        operator.push("cron", {"keep_days": 8}, force=True)
    fetch(CronSettings)
    fleet.broker.kill()
    assert fetch(CronSettings).keep_days == 8
    assert "the settings of cron may be stale" in caplog.text


def test_a_script_without_a_writable_disk_gets_the_newest_values(fleet: BrokerFleet) -> None:
    fleet.state_dir().write_text("not a directory")
    with fleet.operator() as operator:
        operator.push("cron", {"keep_days": 8}, force=True)
    assert fetch(CronSettings).keep_days == 8


def test_a_script_ignores_temporary_values(fleet: BrokerFleet) -> None:
    with fleet.operator() as operator:
        operator.push("cron", {"verbose": True}, for_s=600, force=True)
        operator.push("cron", {"keep_days": 8}, force=True)
    assert fetch(CronSettings) == CronSettings(keep_days=8)


def test_without_a_fleet_a_script_uses_its_own_settings(caplog: pytest.LogCaptureFixture) -> None:
    assert fetch(CronSettings).keep_days == 7
    assert "TARS_SETTINGS_BROKER" in caplog.text
