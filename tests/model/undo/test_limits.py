"""Each limit is needed. Once the library is right in such a case, delete the limit, here and in the reference."""

from pathlib import Path

import pytest

from tests.model.undo.limits import Limit
from tests.model.undo.site import open_site
from tests.model.undo.trial import Trial


@pytest.fixture
def trial(tmp_path):
    with open_site("app", tmp_path) as site:
        yield Trial(site, "app")


def test_a_value_that_a_rollback_has_set_again_counts_as_the_revisions_own(trial):
    trial.push("ann", {"rate": 4})
    trial.push("ann", {"rate": 5})
    trial.push("ann", {"rate": 4})
    trial.return_to("ann", 1)
    assert trial.judge_every_undo("ann") == {Limit.SAME_VALUE}


def test_an_entry_that_outlasted_its_dict_can_get_a_value_from_that_dict(trial):
    trial.push("ann", {"quotas": {"a": 1}})
    trial.push("ann", {"quotas.a": 2})
    trial.undo("ann", 1)
    trial.undo("ann", 3)
    trial.undo("ann", 4)
    assert Limit.SPARED_ENTRY in trial.judge_every_undo("ann")


def test_undoing_a_rollback_can_overwrite_an_entry_that_a_later_rollback_removed(trial):
    trial.push("ann", {"quotas.a": 1})
    trial.push("ann", {"quotas": {"a": 2}})
    trial.undo("ann", 2)
    trial.undo("ann", 1)
    trial.push("ann", {"quotas": {"b": 3}})
    trial.undo("ann", 5)
    assert Limit.OVERTAKEN_ROLLBACK in trial.judge_every_undo("ann")


def test_each_limit_is_in_the_reference():
    page = (Path(__file__).parents[3] / "docs/reference/history.rst").read_text("utf-8")
    assert [limit for limit in Limit if limit.value not in " ".join(page.split())] == []
