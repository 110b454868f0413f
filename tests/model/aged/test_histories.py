"""The model test of old fleets. `MODEL_HISTORIES` and `MODEL_SEED` work as in the main model test."""

import os

import pytest

from tests.model.aged.history import History
from tests.model.aged.world import World

HISTORIES = int(os.environ.get("MODEL_HISTORIES", "0")) // 10 or 4
"""A history of years is slow, so there are a tenth as many as in the main model test."""


@pytest.mark.parametrize("number", range(HISTORIES))
@pytest.mark.usefixtures("count_effects")
def test_an_old_fleet_is_as_right_as_a_new_one(number, tmp_path):
    with World(tmp_path) as world:
        history = History(world, f"{number} {os.environ.get('MODEL_SEED', '')}")
        history.run()
    print("rollbacks:", dict(history.rollbacks))
