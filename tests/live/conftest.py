"""Fixtures for the tests of workers."""

from collections.abc import Iterator

import pytest

from tests.support.worker_internals import close_frozen_workers


@pytest.fixture(autouse=True)
def _short_waits(short_waits: None) -> None:
    """All tests of this directory need them, also those with a broker of their own."""


@pytest.fixture(autouse=True)
def _no_frozen_workers() -> Iterator[None]:
    """Keep a frozen worker whose broker is gone from reconnecting, and logging, in later tests."""
    yield
    close_frozen_workers()
