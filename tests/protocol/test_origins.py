"""Which push a value comes from, and which pushes it shadows (S2, H7)."""

from typing import Any

import pytest
from msgspec import UNSET

from tars_settings.protocol.merge import Assignment, build_origins, order_by_specificity, origins_at, whole_keys_of
from tars_settings.protocol.shadowing import shadowed_values

Push = tuple[str, dict[str, Any]]


def assignments(*pushes: Push) -> list[Assignment]:
    """Return the assignments of pushes with the epochs 1, 2 and so on. UNSET unsets a key."""
    return [
        Assignment(scope, key, None if value is UNSET else value, epoch, "id", "ops", 0, is_unset=value is UNSET)
        for epoch, (scope, values) in enumerate(pushes, 1)
        for key, value in values.items()
    ]


@pytest.mark.parametrize(
    ("pushes", "shadows"),
    [
        ([("s", {"a": 1, "b": 1}), ("s@g", {"a": 2})], [(1, 2)]),
        ([("s", {"a": 1}), ("s@g", {"a": 1})], []),
        ([("s", {"a": 1}), ("s@g", {"a": UNSET})], []),
        ([("s", {"a": 1}), ("s@g", {"a": 2}), ("s@pi", {"a": 3})], [(1, 3), (2, 3)]),
        ([("s", {"a": {"x": 1}}), ("s@g", {"a.y": 2})], []),
        ([("s", {"a": {"x": 1}}), ("s@g", {"a.x": 2}), ("s@pi", {"a.y": 3})], [(1, 2)]),
        ([("s", {"a": {"x": 1, "y": 3}}), ("s@g", {"a.x": 2}), ("s@pi", {"a.y": 3})], [(1, 2)]),
        ([("s", {"a": {"x": 1, "y": 1}}), ("s@g", {"a.y": 2})], [(1, 2)]),
        ([("s", {"a": {"x": 1, "y": 1}}), ("s@g", {"a.y": 2}), ("s@g", {"a.x": 2})], [(1, 3)]),
        ([("s", {"a": {"x": 1}}), ("s@g", {"a": None})], [(1, 2)]),
        ([("s", {"a": 1}), ("s@g", {"a": {"x": 1}})], [(1, 2)]),
        ([("s", {"a.x": 1}), ("s@g", {"a": None}), ("s@pi", {"a.x": UNSET, "a.y": 1})], [(1, 2), (2, 3)]),
        ([("s", {"a.x": 1}), ("s@g", {"a.x": 2}), ("s@pi", {"a": {"y": 1}})], [(1, 2)]),
    ],
)
def test_a_value_is_shadowed_by_the_last_push_that_changes_it(pushes: list[Push], shadows: list[Any]) -> None:
    assert [(value.epoch, by.epoch) for value, by in shadowed_values(assignments(*pushes))] == shadows


@pytest.mark.parametrize(
    ("key", "epochs"),
    [
        ("", {"a.x": 1, "a.y%2Ez": 2, "empty": 1, "n": 2}),
        ("a", {"a.x": 1, "a.y%2Ez": 2}),
        ("n.inner", {"n.inner": 2}),
        ("missing", {}),
    ],
)
def test_each_leaf_comes_from_the_push_that_set_it(key: str, epochs: dict[str, int]) -> None:
    origins = build_origins(assignments(("s", {"a": {"x": 1, "y.z": 1}, "empty": {}}), ("s@g", {"a.y%2Ez": 2, "n": 2})))
    assert {leaf: origin.epoch for leaf, origin in origins_at(origins, key).items()} == epochs


def test_an_empty_dict_is_no_leaf_once_it_has_entries() -> None:
    assert list(origins_at(build_origins(assignments(("s", {"a": {}}), ("s", {"a.x": 1}))), "a")) == ["a.x"]


def test_a_dict_is_whole_only_if_a_push_set_it_as_one() -> None:
    values = {"a": {"x.y": {}, "n": 1}, "b.x": {"n": 1}, "c.x": 1, "d": {}}
    assert whole_keys_of(assignments(("s", values), ("s@g", {"d": None}))) == {"a", "a.x%2Ey", "b.x"}


@pytest.mark.parametrize(
    ("pushes", "keys"),
    [
        ([{"DB_URL": 1, "url": 2}], ["url", "DB_URL"]),
        ([{"DB_URL": 1}, {"url": 2}], ["DB_URL", "url"]),
        ([{"url": 2}, {"DB_URL": UNSET}], ["url"]),
        ([{"url": {"a": 1}}, {"url.a": UNSET}], ["url", "url.a"]),
    ],
)
def test_the_newer_of_two_names_wins_and_within_a_push_the_variable(pushes: list[Any], keys: list[str]) -> None:
    ordered = order_by_specificity(assignments(*(("s", values) for values in pushes)), {"DB_URL"})
    assert [assignment.key for assignment in ordered] == keys
