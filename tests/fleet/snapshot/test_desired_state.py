"""The diff between the current values and the desired state."""

from typing import Any

import pytest

from tars_settings.fleet.snapshot.desired_state import diff_values, keys_to_prune
from tests.support.assignments import push


@pytest.mark.parametrize(
    ("present", "wanted", "values", "unset"),
    [
        ({"a": 1}, {"a": 1}, {}, ()),
        ({"a": 1}, {"a": True}, {"a": True}, ()),
        ({"a": {"x": 1, "y": 2}}, {"a": {"y": 2, "x": 1}}, {}, ()),
        ({"a": {"x": 1, "y": 2}}, {"a.x": 1}, {}, ("a.y",)),
        ({"a": {"x": 1, "y": 2}}, {"a": {"x": 1}}, {"a": {"x": 1}}, ()),
        ({"a": {"x": 1, "not a key": 2}, "b": 3}, {}, {}, ("a", "b")),
    ],
    ids=str,
)
def test_the_difference_is_small(
    present: dict[str, Any], wanted: dict[str, Any], values: dict[str, Any], unset: tuple[str, ...]
) -> None:
    assignments = push(1, present)
    assert tuple(keys_to_prune(assignments, wanted)) == unset
    assert str(diff_values(assignments, wanted)) == str(values), "in Python, 1 == True"
