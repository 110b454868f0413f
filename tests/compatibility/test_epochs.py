"""Operators on earlier releases share scopes whose epochs have counted decades, or a wrong clock (W1)."""

import time
from pathlib import Path
from unittest.mock import patch

import pytest

from tars_settings.connection.runtime import Runtime
from tests.compatibility.settings import SttSettings
from tests.simulator.order import DAY_S, YEAR_S
from tests.support.brokers import Mosquitto
from tests.support.command_line import Person
from tests.support.fleets import BrokerFleet
from tests.support.old_release import OldRelease
from tests.support.waiting import wait_until


def old_push(old: OldRelease, fleet: BrokerFleet, language: str, exit_code: int = 0) -> int:
    variables = fleet.environment("ben") | {"TARS_SETTINGS_WRITER_KEY": str(fleet.writers[1])}
    ben = Person("ben", fleet.directory, variables)
    return old.read(ben, "push", "stt-worker", f"language={language}", "--yes", exit_code=exit_code)["epoch"]


@pytest.mark.parametrize("clock_error_s", [0, 50 * YEAR_S, 7970 * YEAR_S], ids=["correct", "decades ahead", "9999"])
def test_the_first_release_overrides_a_push_in_a_fleet_of_50_years(
    old: OldRelease, tmp_path: Path, clock_error_s: int
) -> None:
    with Mosquitto() as broker:
        fleet = BrokerFleet(broker, tmp_path, writers=2, age_s=50 * YEAR_S)
        with fleet.operator() as ann:
            with patch.object(Runtime, "revision_time", lambda _: int(time.time()) + clock_error_s):
                ann.push("stt-worker", {"language": "fr"}, force=True)
            epoch = ann.push("stt-worker", {"language": "it"}, force=True).epoch
        assert epoch > 49 * YEAR_S
        assert old_push(old, fleet, "en") == epoch + 1
        with old.start_worker(SttSettings, fleet.environment()) as worker:
            wait_until(lambda: worker.settings["language"] == "en")


def test_the_first_release_cannot_override_an_epoch_above_its_limit(old: OldRelease, tmp_path: Path) -> None:
    with Mosquitto() as broker:
        fleet = BrokerFleet(broker, tmp_path, writers=2)
        with fleet.operator() as ann, patch("tars_settings.fleet.push.publisher.next_epoch", return_value=2**32 + 1):
            ann.push("stt-worker", {"language": "fr"}, force=True)
        assert old_push(old, fleet, "en", exit_code=1) == 2**32


@pytest.mark.parametrize("old", ["0.4.0"], indirect=True)
def test_a_push_makes_up_the_time_that_a_capped_step_did_not_count(old: OldRelease, tmp_path: Path) -> None:
    with Mosquitto() as broker:
        fleet = BrokerFleet(broker, tmp_path, writers=2, age_s=1000 * DAY_S)
        assert old_push(old, fleet, "en") == 2**25
        with fleet.operator() as ann:
            epoch = ann.push("stt-worker", {"language": "fr"}, force=True).epoch
        assert epoch > 999 * DAY_S
        assert old_push(old, fleet, "it") > epoch
