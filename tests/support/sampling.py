"""Parameters of which each run tries a part, and `pytest --release` all."""

from collections.abc import Iterable
from typing import Any

import pytest


def sample(values: Iterable[Any], *, every: int) -> list[Any]:
    """Return the values of one parameter, with all but the first of each *every* marked `release`."""
    parameters = []
    for position, value in enumerate(values):
        marks = [pytest.mark.release] if position % every else []
        parameters.append(pytest.param(value, marks=marks))
    return parameters
