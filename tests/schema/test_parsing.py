"""Durations in command-line arguments."""

from collections.abc import Callable
from datetime import timedelta
from typing import Any

import pytest

from tars_settings import Settings
from tests.support.command_line import Person

pytestmark = pytest.mark.in_memory

Join = Callable[..., Any]


class RobotSettings(Settings, service="robot"):
    pause: timedelta = timedelta(seconds=5)


@pytest.mark.parametrize("text", ["10m", "600", "PT10M"])
def test_a_duration_can_be_typed_in_several_ways(ann: Person, join: Join, text: str) -> None:
    """O8."""
    robot = join("kitchen", RobotSettings)
    ann.type("push", "robot", f"pause={text}")
    assert robot.current.pause == timedelta(minutes=10)


def test_a_wrong_duration_is_explained(ann: Person, join: Join) -> None:
    """O8, O9."""
    join("kitchen", RobotSettings)
    assert "pause must be a duration such as 10m" in ann.type("push", "robot", "pause=soon", exit_code=1)
    assert "'soon' is not a duration" in ann.type("push", "robot", "pause=1s", "--for", "soon", exit_code=2)
    assert "--for" in ann.type("push", "robot", "pause=1s", "--for", "0s", exit_code=2)
