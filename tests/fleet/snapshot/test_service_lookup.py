"""Commands suggest the closest match for an unknown service."""

from collections.abc import Callable
from typing import Any

import pytest

from tests.support.command_line import Person

pytestmark = pytest.mark.in_memory

Join = Callable[..., Any]


@pytest.mark.parametrize("command", ["list", "history", "schema", "status", "watch"])
def test_an_unknown_service_gets_the_nearest_name(ann: Person, join: Join, command: str) -> None:
    join("kitchen")
    assert "Did you mean stt-worker?" in ann.type(command, "stt-wroker", exit_code=1)
