"""The model test of `edit`. `MODEL_CLASSES` sets the number of histories, and `MODEL_SEED` chooses other ones."""

import os
from pathlib import Path

import pytest

from tests.model.edits.limits import Limit
from tests.model.edits.lines import KINDS
from tests.model.edits.trial import open_trial

CLASSES = int(os.environ.get("MODEL_CLASSES", "0")) or 6
SEEDS = [f"{os.environ.get('MODEL_SEED', '')}-{number}" for number in range(CLASSES)]


@pytest.mark.posix
@pytest.mark.usefixtures("count_effects")
@pytest.mark.parametrize("seed", SEEDS)
def test_an_edit_has_the_effect_of_the_equivalent_push(seed, tmp_path):
    with open_trial(seed, tmp_path) as trial:
        for kind in KINDS:
            trial.play_round(kind)
        assert trial.pushed_edits, "no edit was pushed, so this history shows nothing"


def test_each_limit_is_in_the_reference():
    page = (Path(__file__).parents[3] / "docs/reference/values.rst").read_text("utf-8")
    assert [limit for limit in Limit if limit.value not in " ".join(page.split())] == []
