"""Short storms, hundreds of them for a release. `python -m tests.simulator` runs thousands."""

import pytest

from tests.simulator.__main__ import try_storm
from tests.support.sampling import sample

STORMS = 10
"""Consecutive seeds, so each batch has every kind of storm."""


@pytest.mark.parametrize("first", sample(range(0, 30 * STORMS, STORMS), every=8))
def test_a_fleet_survives_storms(first: int) -> None:
    problems = {seed: problem for seed in range(first, first + STORMS) if (problem := try_storm(seed).problem)}
    assert problems == {}, "repeat one with: python -m tests.simulator --trace --seed SEED"
