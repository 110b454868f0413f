"""Python values that are given to `Fleet.push` arrive equal, or they are refused."""

import json
from datetime import date, timedelta
from decimal import Decimal
from enum import Enum, IntFlag
from pathlib import Path
from typing import Any

import pytest
from pydantic import BaseModel, RootModel, SecretStr, create_model

from tars_settings import PushError, Settings, join
from tars_settings.testing import InMemoryFleet


class Colour(Enum):
    RED = "red"
    BLUE = "blue"


class Rights(IntFlag):
    READ = 1
    WRITE = 2


class Audio(BaseModel):
    gain: int = 1


VALUES: list[tuple[Any, Any]] = [
    (float, float("inf")),
    (int | None, 2**70),
    (Decimal, Decimal("0.1234567890123456789")),
    (bytes, b"abc"),
    (date, date(2026, 1, 31)),
    (timedelta, timedelta(days=-1, microseconds=1)),
    (Path, Path("/x")),
    (Colour, Colour.BLUE),
    (SecretStr, SecretStr("sesame")),
    (list[int], [1, 2]),
    (set[int], {1, 2}),
    (tuple[int, str], (1, "a")),
    (list[Audio], [Audio(gain=5)]),
    (RootModel[dict[str, Any]], RootModel[dict[str, Any]]({"x": 1})),
    (RootModel[list[str]], RootModel[list[str]](["a"])),
    (RootModel[int], RootModel[int](2)),
    (Any, {"a": [None, 1.5, "1.5"]}),
]
NOT_STRICT: list[tuple[Any, Any]] = [(Rights, Rights.READ | Rights.WRITE), (dict[Colour, int], {Colour.RED: 5})]


@pytest.mark.parametrize("is_strict", [False, True])
def test_a_python_value_arrives_equal(tars_fleet: InMemoryFleet, is_strict: bool) -> None:
    pairs = {f"value_{number}": pair for number, pair in enumerate(VALUES if is_strict else VALUES + NOT_STRICT)}
    fields: dict[str, Any] = {name: (type_ | None, None) for name, (type_, _) in pairs.items()}
    options = {"service": "app", "strict": is_strict}
    model = create_model("AppSettings", __base__=Settings, __cls_kwargs__=options, **fields)
    pushed: dict[str, Any] = {name: value for name, (_, value) in pairs.items()}
    with join(model) as live:
        tars_fleet.push("app", pushed)
        assert live.current.model_dump() == model.model_construct(**pushed).model_dump()


LOOP: list[Any] = []
LOOP.append(LOOP)


@pytest.mark.parametrize(
    ("type_", "value"),
    [
        (date | str, date(2026, 1, 31)),
        (Path | str, Path("x")),
        (Colour | str, Colour.RED),
        (Decimal | str, Decimal("1.5")),
        (float | str, float("nan")),
        (set[int] | list[int], {1}),
        (bytes, b"\xff"),
        (str, "\ud83d"),
        (Any, 1j),
        (Any, LOOP),
        *((Any, json.loads("[" * levels + "]" * levels)) for levels in (100, 300, 400, 900)),
    ],
    ids=lambda argument: str(argument)[:20],
)
def test_a_value_that_workers_could_not_recognise_is_refused(tars_fleet: InMemoryFleet, type_: Any, value: Any) -> None:
    class AppSettings(Settings, service="app"):
        value: type_ | None = None

    with join(AppSettings), pytest.raises(PushError, match="value cannot be"):
        tars_fleet.push("app", {"value": value})
