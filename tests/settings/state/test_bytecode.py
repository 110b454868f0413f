"""What the bytecode of a function shows about its use of `self`, or of a dict of fields."""

from types import CodeType
from typing import Any

import pytest

from tars_settings.settings.state.bytecode import read_dict_keys, read_self_usage


def code_of(body: str, arguments: str = "self, other") -> CodeType:
    lines = "".join(f"        {line}\n" for line in body.splitlines())
    namespace: dict[str, Any] = {}
    exec(f"class Owner:\n    def method({arguments}):\n{lines}", namespace)
    return namespace["Owner"].method.__code__


@pytest.mark.parametrize(
    ("body", "is_opaque"),
    [
        ("return self", False),
        ("type(self).count", False),
        ("getattr(self, 'a')", False),
        ("hasattr(self, 'a')", False),
        ("super().method()", False),
        ("super(Owner, self).method()", False),
        ("f = lambda: self.a", False),
        ("f = lambda self: helper(self)", False),
        ("helper(self)", True),
        ("helper(self, 'a')", True),
        ("helper(type, self)", True),
        ("other(self, 'a', 1)", True),
        ("getattr(self, other)", True),
        ("self = other", True),
        ("locals()", True),
        ("parent = super()", True),
        ("f = lambda: self", True),
        ("f = lambda: helper(self)", True),
    ],
)
def test_a_method_is_opaque_if_other_code_can_get_hold_of_self(body: str, is_opaque: bool) -> None:
    assert read_self_usage(code_of(body)).is_opaque is is_opaque


def test_a_wrapper_without_named_arguments_is_opaque() -> None:
    assert read_self_usage(code_of("pass", "*args")).is_opaque


@pytest.mark.parametrize(
    ("body", "reads", "is_conditional"),
    [
        ("self.a = 1", set(), False),
        ("self.x\nself.a = self.b + self.c.d", {"b", "c"}, False),
        ("self.a = (\n    self.b\n)", {"b"}, False),
        ("self.a = lambda: self.b", {"b"}, False),
        ("self.a = super().b", {"b"}, False),
        ("self.a = other", None, False),
        ("self.a = helper(self)", None, False),
        ("self.a = helper(super())", None, False),
        ("self.a = lambda: helper(self)", None, False),
        ("self.a = lambda: other", None, False),
        ("self.a += 1", None, False),
        ("with self.b as (\n    self.a\n):\n    pass", None, True),
        ("self.a, x = self.b", None, False),
        ("if self.x:\n    self.a = self.b", {"b"}, True),
        ("try:\n    self.a = self.b\nexcept OSError:\n    pass", {"b"}, True),
        ("def f():\n    self.a = self.b", None, True),
        ("self.__dict__['a'] = self.b", {"b"}, False),
        ("setattr(self, 'a', str(self.b))\nself.x", {"b"}, False),
        ("object.__setattr__(self, 'a', other)", None, False),
        ("if self.x:\n    setattr(self, 'a', self.b)", {"b"}, True),
        ("try:\n    setattr(self, 'a', self.b)\nexcept OSError:\n    pass", {"b"}, True),
    ],
)
def test_an_assignment_is_recorded_with_what_it_reads(body: str, reads: set[str] | None, is_conditional: bool) -> None:
    [store] = read_self_usage(code_of(body)).stores
    assert (store.name, store.reads, store.is_conditional) == ("a", reads, is_conditional)


@pytest.mark.parametrize(
    ("body", "expected"),
    [
        ("self.a.b.c\nself.d\nself.e.f = 1", {"reads": {("a", "b"), ("d",), ("e", "f")}, "fills_parts": {"e"}}),
        ("self.a += 1", {"reads": {("a",)}, "fills": set(), "has_branch": False}),
        ("if self.a is None:\n    self.a = self.b", {"checks": {"a"}, "fills": {"a"}, "has_branch": True}),
        ("self.a = 1\nif self.a:\n    helper()", {"checks": set()}),
        ("self.a[self.b] = self.c", {"fills_parts": {"a"}}),
        ("self.a[1] += 1", {"fills_parts": set()}),
        ("self.a.setdefault(1, 2)\nself.b.get(1)", {"checks": {"a"}, "fills_parts": {"a"}}),
        ("cache = self.a\ncache[1] = 2", {"fills_parts": {"a"}}),
        ("cache = self.a\nhelper(cache)\nother[1] = 2", {"fills_parts": set()}),
        ("self.__dict__['a'] = 1", {"fills": {"a"}, "quoted_names": {"a"}, "has_dynamic_store": True}),
        ("setattr(self, 'a', 1)", {"fills": {"a"}, "strings": {"a"}, "has_dynamic_store": True}),
        ("getattr(self, 'a')", {"reads": {("a",)}, "quoted_names": {"a"}, "has_dynamic_store": False}),
        (
            "def f():\n    if hasattr(self, 'a'):\n        self.b = self.c[1] = 2",
            {"checks": {"a"}, "quoted_names": {"a"}, "fills": {"b"}, "fills_parts": {"c"}, "has_branch": True},
        ),
        ("return self", {"returns_self": True, "returns_value": False}),
        ("return 'a'", {"returns_self": False, "returns_value": False}),
        ("return other", {"returns_value": True}),
        ("return self.a or 'a'", {"returns_value": True}),
        ("return self.a and None", {"returns_value": True}),
        ("return self.a if other else 'a'", {"returns_value": True}),
        ("yield self.a or 'a'", {"returns_value": True}),
        ("if other:\n    self.a = 1\nreturn self", {"returns_value": False}),
        ("if other:\n    self.a = 1", {"returns_value": False}),
        ("yield self.a", {"returns_value": True}),
    ],
)
def test_what_a_method_reads_checks_fills_and_returns_is_recorded(body: str, expected: dict[str, Any]) -> None:
    usage = read_self_usage(code_of(body))
    assert {name: getattr(usage, name) for name in expected} == expected


@pytest.mark.parametrize(
    ("body", "keys"),
    [
        ("data['a']\ndata['b'] = other['c']", {"a", "b"}),
        ("data.get('a')\ndata.pop('b')\ndata.setdefault('c', 1)", {"a", "b", "c"}),
        ("return 'a' in data", {"a"}),
        ("isinstance(data, dict)\nreturn data", set()),
        ("return {'a': 1, **data}", set()),
        ("other.data\nhelper('data')", set()),
        ("helper(data, 'get', 'a')", None),
        ("data['unknown']", None),
        ("data[a]", None),
        ("data.update('a')", None),
        ("helper(data)", None),
        ("helper({'a': 1, **data})", None),
        ("locals()", None),
        ("return lambda: data['a']", None),
    ],
)
def test_the_keys_that_a_function_reads_are_known_only_if_they_are_constants(body: str, keys: set[str] | None) -> None:
    assert read_dict_keys(code_of(body, "other, data"), 1, {"a", "b", "c"}, is_info=False) == keys


@pytest.mark.parametrize(
    ("arguments", "body", "keys"),
    [
        ("info", "info.field_name\nreturn info.data['a']", {"a"}),
        ("info", "helper(info.data)", None),
        ("info", "helper(info)", None),
        ("*args", "pass", None),
    ],
)
def test_a_field_validator_reads_other_fields_from_its_info(arguments: str, body: str, keys: set[str] | None) -> None:
    assert read_dict_keys(code_of(body, arguments), 0, {"a"}, is_info=True) == keys
