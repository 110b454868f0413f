"""The model test of answers. `MODEL_HISTORIES` and `MODEL_SEED` work as in the main model test."""

import os

import pytest

from tests.model.answers.history import History

HISTORIES = -(-int(os.environ.get("MODEL_HISTORIES", "0")) // 10) or 20
"""For all parts together. These histories are slow, so there are a tenth as many as in the main model test."""
PARTS = 4
"""They can run in parallel."""


@pytest.mark.parametrize("part", range(PARTS))
@pytest.mark.usefixtures("count_effects")
def test_an_answer_is_true_of_every_worker_or_names_the_exceptions(part):
    for number in range(part, HISTORIES, PARTS):
        History(f"{os.environ.get('MODEL_SEED', '')}/{number}").run()
