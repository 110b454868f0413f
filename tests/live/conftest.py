"""Fixtures for the tests of workers."""

import pytest


@pytest.fixture(autouse=True)
def _short_waits(short_waits: None) -> None:
    """All tests of this directory need them, also those with a broker of their own."""
