"""Fixtures for the tests of settings."""

from pathlib import Path

import pytest

from tests.support.stored_fleets import StoredFleet


@pytest.fixture(autouse=True)
def no_fleet(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Run each test in an empty directory, which has no dotenv file."""
    monkeypatch.chdir(tmp_path)


@pytest.fixture
def fleet(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> StoredFleet:
    """A fleet to which this process belongs, as the worker `pi-3`."""
    fleet = StoredFleet(tmp_path / "state")
    for name, value in fleet.environment.items():
        monkeypatch.setenv(name, value)
    return fleet
