"""Fixtures for the tests of operators. Many of them use a fleet through the CLI, so they share its fixtures."""

import pytest

from tars_settings.fleet.observer.operator_client import OperatorClient
from tests.cli.conftest import _short_waits, ann, broker, change, join, workers

__all__ = ["_short_waits", "ann", "broker", "change", "join", "workers"]


@pytest.fixture
def patient_catch_ups(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let operators wait for a slow broker, even after a push with a short timeout."""
    catch_up = OperatorClient.catch_up

    def catch_up_patiently(client: OperatorClient, _timeout_s: float, *topics: str, **options: bool) -> float:
        return catch_up(client, 60, *topics, **options)

    monkeypatch.setattr(OperatorClient, "catch_up", catch_up_patiently)
