"""Some of these tests pass values as command-line arguments, so they share the CLI's fixtures."""

from tests.cli.conftest import ann, join, workers

__all__ = ["ann", "join", "workers"]
