"""A settings object as a tree of values: comparing, reading, writing and copying it."""

from dataclasses import dataclass, field
from decimal import Decimal
from functools import cached_property
from typing import Any

import pytest
from pydantic import BaseModel, RootModel

from tars_settings.protocol.merge import build_origins
from tars_settings.settings.provenance import Assigned
from tars_settings.settings.state.assigned import active, changed_fields, overridden_leaves, record_assigned
from tars_settings.settings.state.object_tree import PathSet, are_same, detached, differences, leaves, set_child
from tests.support.assignments import push


class Node(BaseModel, extra="allow"):
    value: Any = None
    other: Any = None
    _private: Any = None

    @cached_property
    def cached(self) -> int:
        return 1


@dataclass
class Point:
    x: Any
    hidden: int = field(default=0, compare=False, repr=False)


@dataclass
class Connection:
    ports: list[int]

    def __del__(self) -> None:
        pass


@dataclass(repr=False)
class Unprintable:
    def __repr__(self) -> str:
        raise RuntimeError


@pytest.mark.parametrize(
    ("value", "other", "expected"),
    [
        ([1], [1], True),
        ({0, 8}, {8, 0}, True),
        (1, True, False),
        (Decimal("0.1"), Decimal("0.10"), False),
        (Point(1), Point(1, hidden=2), False),
        (Unprintable(), Unprintable(), False),
    ],
)
def test_equal_values_are_the_same_unless_something_tells_them_apart(value: Any, other: Any, expected: bool) -> None:
    assert are_same(value, other) is expected


def test_the_leaves_are_fields_extras_and_whole_private_attributes() -> None:
    connection = Connection([1])
    node = Node(value={"point": Point(1), "numbered": {1: 2}, "empty": {}}, extra=connection)
    node._private, node.other = {"a": 1}, node
    assert node.cached
    found = leaves(node)
    assert found.pop(("other",)) is node
    assert found == {
        ("value", "point", "x"): 1,
        ("value", "point", "hidden"): 0,
        ("value", "numbered"): {1: 2},
        ("value", "empty"): {},
        ("extra",): connection,
        ("_private",): {"a": 1},
    }


def test_changed_added_and_removed_leaves_are_differences() -> None:
    old, new = {"same": [1], "changed": 1, "removed": 1}, {"same": [1], "changed": True, "added": 1}
    assert differences(leaves(old), leaves(new)) == {("changed",), ("added",), ("removed",)}


def test_a_path_overlaps_the_paths_above_and_below_it() -> None:
    paths = [(), ("a",), ("a", "b"), ("a", "b", "c"), ("a", "c"), ("b",)]
    assert list(filter(PathSet([("a", "b")]).overlaps, paths)) == paths[:4]


def test_a_child_is_replaced_where_its_node_stores_it() -> None:
    node, entries, point = Node(extra=0), {"a": 0}, Point(0)
    for owner, name in [(node, "value"), (node, "extra"), (node, "_private"), (entries, "a"), (point, "x")]:
        set_child(owner, name, 1)
    assert vars(node) == {"value": 1, "other": None}
    assert (node.model_extra, node.__pydantic_private__) == ({"extra": 1}, {"_private": 1})
    assert (entries, point) == ({"a": 1}, Point(1))


@pytest.mark.parametrize(
    "wrap", [lambda x: [x], lambda x: (x,), lambda x: {1: x}, Point, RootModel[Any], lambda x: Node(extra=x)]
)
def test_a_detached_copy_does_not_change_with_the_original(wrap: Any) -> None:
    inner = {1}
    copy = detached(wrap(inner))
    inner.add(2)
    assert copy == wrap({1})


def test_a_detached_copy_shares_what_belongs_to_the_application() -> None:
    node = Node(value=Connection([1]))
    node._private = [1]
    copy = detached(node)
    assert copy.value is node.value
    assert copy._private is node._private


def test_a_detached_copy_keeps_the_references_between_its_parts() -> None:
    shared = [1]
    node = Node(value=shared, other=shared)
    node._private = shared
    copy = detached(node)
    assert copy._private is copy.value is copy.other is not shared


def test_changed_fields_are_found_inside_models_but_not_inside_dicts() -> None:
    old, new = (Node(value=Node(value=number), other={"a": number}, extra=number, same=1) for number in (1, 2))
    new._private = 1
    assert set(changed_fields(old, new)) == {("value", "value"), ("other",), ("extra",)}


def test_a_change_inside_an_assigned_object_updates_the_assignment() -> None:
    known = {("value",): Assigned(Node(value=1), {}), ("other", "value"): Assigned(1, {})}
    built, settings = Node(value=Node(value=1), other=Node(value=1)), Node(value=Node(value=2), other=None)
    assert record_assigned(known, built, settings, []) == {
        ("value",): Assigned(Node(value=2), {}),
        ("other",): Assigned(None, {}),
    }


def test_an_assigned_value_gives_way_when_the_pushes_at_its_key_change() -> None:
    first, part, whole = push(1, {"value.a": 1}), push(2, {"value.b": 2}), push(3, {"value": {"a": 3}})
    assigned = record_assigned({}, Node(value={"a": 1}), Node(value={"a": 9}), first)
    outcomes = [active(assigned, build_origins(pushes), set()) for pushes in (first, first + part, first + whole, [])]
    assert outcomes == [{("value",): []}, {("value",): part}, {}, {}]
    assert overridden_leaves(assigned, assigned, build_origins(first + part), set()) == ["value.a"]
