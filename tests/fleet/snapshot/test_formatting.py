"""One value of a setting, masked and written as text."""

from datetime import timedelta

import pytest

from tars_settings import Settings
from tars_settings.fleet.snapshot.formatting import format_line, format_value, mask_secrets
from tars_settings.fleet.snapshot.snapshot import FleetSnapshot
from tars_settings.mask import MASK
from tars_settings.testing import InMemoryFleet


class App(Settings, service="app"):
    pause: timedelta = timedelta(seconds=30)
    label: str = ""
    password: str = ""


@pytest.fixture
def snapshot(tars_fleet: InMemoryFleet) -> FleetSnapshot:
    tars_fleet.join(App, instance="kitchen")
    return tars_fleet.snapshot()


def test_a_value_is_masked_by_its_setting_or_by_its_own_mark(snapshot: FleetSnapshot) -> None:
    assert mask_secrets(snapshot, "app", "label", "hush") == "hush"
    assert mask_secrets(snapshot, "app", "label", "hush", is_secret=True) == MASK
    assert mask_secrets(snapshot, "app", "password", "hush") == MASK


def test_only_a_duration_is_shortened(snapshot: FleetSnapshot) -> None:
    assert format_value(snapshot, "app", "pause", "PT1M30S") == "1m30s"
    assert format_line(snapshot, "app", "pause", "PT1M30S") == "1m30s"
    assert format_value(snapshot, "app", "label", "PT1M30S") == "PT1M30S"


@pytest.mark.parametrize(("value", "line"), [("", '""'), ("a\nb", "a b"), ("abcde", "abcde"), ("abcdef", "abcd…")])
def test_a_line_is_short_and_never_empty(snapshot: FleetSnapshot, value: str, line: str) -> None:
    assert format_line(snapshot, "app", "label", value, max_length=5) == line
