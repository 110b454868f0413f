"""What a cached property or a generated attribute is derived from."""

import secrets
from functools import cached_property

import pytest
from pydantic import BaseModel

from tars_settings.settings.state.dependencies import EVERYTHING, attribute_dependencies, property_dependencies


class Base(BaseModel):
    a: int = 1
    b: int = 2
    c: list[int] = []

    @cached_property
    def inherited(self):
        return self.a


class Model(Base):
    def model_post_init(self, context):
        self._key = secrets.token_hex()
        self._client = [self.a]
        self._connected = []
        self._connected.append(self.b)
        local = self.c
        self._from_local = [local]

    def method(self):
        return self.b

    @cached_property
    def direct(self):
        return self.a

    @cached_property
    def indirect(self):
        return self.direct + self.method()

    @cached_property
    def in_closure(self):
        return [item + self.a for item in self.c], lambda: self.b

    @cached_property
    def inherited(self):
        return super().inherited + self.b

    @cached_property
    def escapes(self):
        return repr(self)

    @cached_property
    def dumps(self):
        return self.model_dump()


def fields_in(names):
    return EVERYTHING if EVERYTHING in names else "".join(sorted(names & Model.model_fields.keys()))


@pytest.mark.parametrize(
    ("name", "fields"),
    [("direct", "a"), ("indirect", "ab"), ("in_closure", "abc"), ("inherited", "ab"), ("escapes", "*"), ("dumps", "*")],
)
def test_a_cached_property_depends_on_what_it_reads(name, fields):
    assert fields_in(property_dependencies(Model, name)) == fields


@pytest.mark.parametrize(
    ("name", "fields"), [("_key", ""), ("_client", "a"), ("_connected", "abc"), ("_from_local", "abc")]
)
def test_an_attribute_depends_on_its_statement_or_else_on_its_whole_function(name, fields):
    assert fields_in(attribute_dependencies(Model, name).possible) == fields
