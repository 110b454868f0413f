"""A rejected value is spared its retries only if no other setting can make it valid."""

from typing import Annotated

import pytest
from pydantic import AfterValidator, BaseModel, Field, ValidationError, field_validator, model_validator

from tars_settings import Settings
from tars_settings.settings.model import read_local_values
from tars_settings.settings.validation.invalid_values import is_invalid_alone
from tars_settings.settings.validation.resolution import resolve
from tests.support.assignments import push

Small = Annotated[int, Field(le=10)]


def check_small(number):
    if number > 10:
        raise ValueError("too large")
    return number


class Pool(BaseModel):
    size: Small = 1


class Independent(Settings, service="app"):
    size: Small = 1
    checked: Annotated[int, AfterValidator(check_small)] = 1
    sizes: list[Small] = []
    pool: Pool = Pool()
    spare: Pool | None = None
    pools: dict[str, Pool] = {}

    @model_validator(mode="after")
    def _check(self):
        return self


@pytest.mark.parametrize(
    ("key", "values"),
    [
        ("size", {"size": 20}),
        ("checked", {"checked": 20}),
        ("sizes", {"sizes": [1, 20]}),
        ("pool.size", {"pool": {"size": 20}}),
        ("spare.size", {"spare": {"size": 20}}),
        ("pools.a.size", {"pools": {"a": {"size": 20}}}),
    ],
)
def test_a_value_that_fails_the_checks_of_its_own_field_is_invalid_alone(key, values):
    assert is_invalid_alone(Independent, key, values)


@pytest.mark.parametrize(
    ("key", "values"),
    [("size", {"size": 5}), ("size", {}), ("", {"size": 20}), ("pools", {"pools": {"a": {"size": 20}}})],
    ids=["valid", "missing", "no key", "an object that other pushes can change"],
)
def test_anything_else_is_not(key, values):
    assert not is_invalid_alone(Independent, key, values)


class Base(Settings, service="app"):
    is_large: bool = False
    other: Small = 1


def clamp(values):
    return {**values, "size": 10} if values.get("is_large") else values


class TakesInfo(Base):
    size: int = 1

    @field_validator("size")
    @classmethod
    def _check(cls, size, info):
        return size if (info.data or {}).get("is_large") else check_small(size)


class Before(Base):
    size: Small = 1

    @model_validator(mode="before")
    @classmethod
    def _clamp(cls, values):
        return clamp(values)


class Wrap(Base):
    size: Small = 1

    @model_validator(mode="wrap")
    @classmethod
    def _clamp(cls, values, handler):
        return handler(clamp(values))


class NamesAField(Base):
    size: int = 1

    @model_validator(mode="after")
    def _check(self):
        if not self.is_large:
            Pool(size=self.size)  # Its error has the location and the type of a field-level one.
        return self


class PoolWithInit(Pool):
    is_large: bool = False

    def __init__(self, **values):
        super().__init__(**clamp(values))


class NestedInit(Base):
    pool: PoolWithInit | None = None


class NestedBefore(Base):
    pool: Pool | None = None

    @field_validator("pool", mode="before")
    @classmethod
    def _clamp(cls, values, info):
        return values and {"size": 10} if info.data["is_large"] else values


class CheckedPool(BaseModel):
    size: int = 1
    is_large: bool = False

    @model_validator(mode="after")
    def _check(self):
        if not self.is_large:
            check_small(self.size)
        return self


class NestedCrossField(Base):
    pool: CheckedPool = CheckedPool()


@pytest.mark.parametrize(
    ("model", "key", "remedy"),
    [
        (TakesInfo, "size", "is_large"),
        (Before, "size", "is_large"),
        (Wrap, "size", "is_large"),
        (NamesAField, "size", "is_large"),
        (NestedInit, "pool.size", "pool.is_large"),
        (NestedBefore, "pool.size", "is_large"),
        (NestedCrossField, "pool.size", "pool.is_large"),
    ],
)
def test_a_value_that_depends_on_another_setting_is_retried(model, key, remedy):
    local = read_local_values(model)
    rejected = push(1, {key: 20})
    running = resolve(model, local, rejected)
    assert [refusal.epoch for refusal in running.refused] == [1]

    pushes = [*rejected, *push(2, {remedy: True}), *push(3, {"other": 20})]
    for previous in (running, None):
        assert [refusal.epoch for refusal in resolve(model, local, pushes, previous).refused] == [3]


def test_a_class_with_its_own_init_gives_no_evidence():
    class OwnInit(Base):
        def __init__(self, **values):
            try:
                super().__init__(**values)
            except ValidationError:
                super().__init__()

    assert not is_invalid_alone(OwnInit, "other", {"other": 20})


def test_an_invalid_value_is_no_longer_rejected_once_a_higher_scope_overrides_it():
    service = [*push(1, {"size": 20}), *push(2, {"checked": 20}), *push(3, {"sizes": [1]}), *push(5, {"sizes": [2]})]
    group = push(4, {"size": 5}, scope="stt-worker@east")
    resolution = resolve(Independent, read_local_values(Independent), [*service, *group])
    assert [refusal.epoch for refusal in resolution.refused] == [2]


def test_a_running_worker_retries_an_invalid_value_on_each_push(tmp_path):
    def check_exists(name):
        if not (tmp_path / name).exists():
            raise ValueError("no such file")
        return name

    class Files(Base):
        file: Annotated[str, AfterValidator(check_exists)] = "."

    local = read_local_values(Files)
    pushes = [*push(1, {"file": "model.bin"}), *push(2, {"other": 20})]
    running = resolve(Files, local, pushes)
    assert running.settings.file == "."

    (tmp_path / "model.bin").touch()
    running = resolve(Files, local, [*pushes, *push(3, {"other": 30})], running)
    assert running.settings.file == "model.bin"
