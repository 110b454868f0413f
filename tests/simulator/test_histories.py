"""Some of all histories. `python -m tests.simulator --histories` tries the others too."""

from random import Random
from unittest.mock import patch

import pytest

from tars_settings.protocol.writing.epochs import next_epoch
from tests.simulator import fleet
from tests.simulator.histories import fails, list_histories
from tests.support.sampling import sample

HISTORIES = Random(1).sample(list(list_histories()), 150)
BATCH = 50


@pytest.mark.parametrize("first", sample(range(0, len(HISTORIES), BATCH), every=3))
def test_the_last_push_wins_whatever_was_lost_between_them(first: int) -> None:
    assert [problem for history in HISTORIES[first : first + BATCH] if (problem := fails(history))] == []


def test_an_older_push_can_win_if_numbers_only_count_pushes() -> None:
    with patch.object(fleet, "next_epoch", lambda journals, writer, keys, *_: next_epoch(journals, writer, keys)):
        assert any(map(fails, HISTORIES))
