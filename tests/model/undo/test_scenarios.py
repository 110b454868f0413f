"""Short histories in which rollbacks overlap. The trial fails on any wrong undo, and on any needless refusal."""

import pytest

from tests.model.reference import UNSET
from tests.model.undo.site import open_site
from tests.model.undo.trial import Trial


@pytest.fixture
def trial(tmp_path):
    with open_site("app", tmp_path) as site:
        yield Trial(site, "app")


def test_a_value_that_a_rollback_has_set_again_is_not_the_revisions_own(trial):
    for rate in 4, 6, 4, 9:
        trial.push("ann", {"rate": rate})
    trial.return_to("ann", 1)
    assert trial.judge_every_undo("ann") == []
    trial.undo("ann", 3)
    assert trial.site.held_values()["rate",] == 4


def test_an_entry_that_outlasted_its_dict_cannot_be_undone(trial):
    trial.push("ann", {"quotas": {"a": 1}})
    trial.push("ann", {"quotas.a": 2})
    trial.undo("ann", 1)
    assert trial.judge_every_undo("ann") == [2]
    trial.undo("ann", 3)
    assert trial.judge_every_undo("ann") == []
    trial.undo("ann", 4)
    assert trial.judge_every_undo("ann") == [2]


@pytest.mark.parametrize("is_undo", [True, False])
def test_undoing_a_rollback_never_overwrites_an_entry_that_was_removed_later(trial, is_undo):
    trial.push("ann", {"quotas.a": 1})
    trial.push("ann", {"quotas": {"a": 2}})
    trial.undo("ann", 2)
    if is_undo:
        trial.undo("ann", 1)
    else:
        trial.push("ann", {"quotas.a": UNSET})
    trial.push("ann", {"quotas": {"b": 3}})
    trial.undo("ann", 5)
    assert trial.judge_every_undo("ann") == ([3] if is_undo else [])


def test_pushes_are_rolled_back_in_reverse_order_and_then_redone(trial):
    for changes in {"quotas": {"a": 1}}, {"quotas.a": 2}, {"quotas": {"b": 3}}, {"quotas.c": 4}:
        trial.push("ann", changes)
    for number in 4, 3, 2, 1, 8, 7, 6, 5:
        trial.undo("ann", number)
    assert trial.site.held_values() == {("quotas", "b"): 3, ("quotas", "c"): 4}
