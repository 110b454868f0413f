"""Differences as text for `static/common/diff.js`. The browser formats no value, so it cannot round an integer."""

from collections.abc import Iterable
from functools import partial

from tars_settings.fleet.display import Difference, DiffLine, format_differences
from tars_settings.fleet.snapshot import FleetSnapshot, format_value

__all__ = ["DiffLine", "describe_differences"]


def describe_differences(snapshot: FleetSnapshot, scope: str, differences: Iterable[Difference]) -> list[DiffLine]:
    """Return the differences of a push to *scope*, worded as in the CLI."""
    formatter = partial(format_value, snapshot, scope)
    return format_differences(list(differences), formatter)
