"""The work of applying a push to a joined object is linear in the size of its class."""

from collections.abc import Callable, Mapping
from typing import Any
from uuid import uuid4

import pytest
from pydantic import BaseModel, Field, create_model, field_validator, model_validator

from tars_settings import Settings
from tars_settings.live.binding.in_place import update_instance
from tars_settings.protocol.merge import Assignment, look_up
from tars_settings.settings.model import read_local_values
from tests.growth.lines import assert_linear


class Device(BaseModel):
    id: str = Field(default_factory=lambda: uuid4().hex)
    port: int = 0

    @model_validator(mode="after")
    def require_id(self) -> Device:
        assert self.id
        return self


class Base(Settings, service="app"):
    rate: int = 0


class Validated(Base):
    @field_validator("*")
    @classmethod
    def require_value(cls, value: Any) -> Any:
        assert value is not None
        return value


def prepare_push(base: type[Base], fields: Mapping[str, Any], pushed: Mapping[str, Any]) -> Callable[[], None]:
    """Return an action that applies a push of `rate` to an object that already has the *pushed* values."""
    model = create_model("App", __base__=base, **fields)
    settings, local = model(), read_local_values(model)
    earlier = [Assignment("app", key, value, 1, "id", "ops", 1) for key, value in pushed.items()]
    previous, _, _ = update_instance(settings, local, earlier, previous=None, last_known_good=tuple)
    expected = settings.model_dump() | {"rate": 7}
    assignments = [*earlier, Assignment("app", "rate", 7, 2, "id", "ops", 2)]

    def push() -> None:
        update_instance(settings, local, assignments, previous=previous, last_known_good=tuple)
        assert settings.model_dump() == expected

    return push


def test_a_push_is_linear_in_the_settings() -> None:
    def prepare(size: int) -> Callable[[], None]:
        fields: dict[str, Any] = {f"limits_{n}": (list[int], [n]) for n in range(size)}
        nested = create_model("Nested", **fields)
        pushed = {key: [-1] for name in fields for key in (name, f"nested.{name}")}
        return prepare_push(Validated, fields | {"nested": (nested, nested())}, pushed)

    assert_linear(prepare, size=20)


def test_a_push_is_linear_in_the_generated_fields() -> None:
    def prepare(size: int) -> Callable[[], None]:
        fields = {f"id_{n}": (str, Field(default_factory=lambda: uuid4().hex)) for n in range(size)}
        return prepare_push(Validated, fields, pushed={})

    assert_linear(prepare, size=20)


def test_a_push_is_linear_in_the_generated_values_of_nested_models() -> None:
    def prepare(size: int) -> Callable[[], None]:
        pushed = {f"devices.d{n}.port": n for n in range(size)}
        return prepare_push(Validated, {"devices": (dict[str, Device], {})}, pushed)

    assert_linear(prepare, size=20)


@pytest.mark.parametrize("key", ["limit_{}", "ports.p{}", "devices.d{}.port"])
def test_a_push_is_linear_in_the_keys_that_it_changes(key: str) -> None:
    def prepare(size: int) -> Callable[[], None]:
        fields: dict[str, Any] = {f"limit_{n}": (int, 0) for n in range(size)}
        model = create_model(
            "App", __base__=Base, ports=(dict[str, int], {}), devices=(dict[str, Device], {}), **fields
        )
        settings, local = model(), read_local_values(model)
        earlier = [Assignment("app", key.format(n), 1, 1, "id", "ops", 1) for n in range(size)]
        later = [Assignment("app", key.format(n), 2, 2, "id", "ops", 2) for n in range(size)]
        previous, _, _ = update_instance(settings, local, earlier, previous=None, last_known_good=tuple)

        def push() -> None:
            update_instance(settings, local, [*earlier, *later], previous=previous, last_known_good=tuple)
            assert look_up(settings.model_dump(), later[-1].key) == 2

        return push

    assert_linear(prepare, size=20)
