"""Fixtures for the tests of callbacks."""

import pytest

from tars_settings.fleet.modes import without_callback_wait


@pytest.fixture
def operator(operator):
    """An operator whose pushes return while a test holds a callback."""
    return without_callback_wait(operator)
