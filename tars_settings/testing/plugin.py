"""The pytest plugin. It does nothing until a test uses its fixture."""

from collections.abc import Iterator
from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from tars_settings.testing.fleet import InMemoryFleet


@pytest.fixture
def tars_fleet() -> Iterator["InMemoryFleet"]:
    """An empty in-memory fleet that this process belongs to during the test. Push with `tars_fleet.push`."""
    from tars_settings.testing.fleet import InMemoryFleet  # not needed by other tests

    with InMemoryFleet() as fleet:
        yield fleet
