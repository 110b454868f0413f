"""The model test of undo. `MODEL_HISTORIES` sets the number of histories, and `MODEL_SEED` chooses other ones."""

import os
from random import Random

import pytest

from tests.model.undo.history import History
from tests.model.undo.site import SCOPES, open_site
from tests.model.undo.trial import Trial

HISTORIES = int(os.environ.get("MODEL_HISTORIES", "0")) or 40
SEEDS = [f"{os.environ.get('MODEL_SEED', '')}-{number}" for number in range(HISTORIES)]
STEPS = 12


@pytest.mark.usefixtures("count_effects")
@pytest.mark.parametrize("seed", SEEDS)
def test_an_undo_restores_exactly_the_values_that_come_from_its_revision(seed, tmp_path):
    random = Random(seed)
    scope = random.choice(SCOPES)
    with open_site(scope, tmp_path) as site:
        History(random, Trial(site, scope)).play(STEPS)
