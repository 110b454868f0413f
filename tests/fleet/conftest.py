"""Many of these tests use a fleet through the CLI, so they share its fixtures."""

from tests.cli.conftest import _short_waits, ann, broker, change, join, workers

__all__ = ["_short_waits", "ann", "broker", "change", "join", "workers"]
