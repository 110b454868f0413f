"""Which differences a watch reports, and how a change is displayed."""

import asyncio

import pytest
from pydantic import BaseModel, RootModel, SecretStr

from tars_settings import Settings
from tars_settings.live.change import values_differ


class Open(BaseModel, extra="allow"):
    pass


class Nested(Settings, service="nested"):
    limits: dict[str, int] = {"a": 1, "b": 1}
    quotas: RootModel[dict[str, int]] = RootModel[dict[str, int]]({"a": 1, "b": 1})
    extras: Open = Open(a=1, b=1)
    ratio: float = float("nan")


@pytest.mark.parametrize("field", ["limits", "quotas", "extras"])
def test_only_a_changed_entry_and_its_parents_differ(field):
    old, new = Nested(), Nested(**{field: {"a": 2, "b": 1}})
    for keys in ((), (field,), (f"{field}.a",), ("ratio", f"{field}.a")):
        assert values_differ(old, new, keys)
    assert not values_differ(old, new, (f"{field}.b", f"{field}.absent"))
    assert not values_differ(old, old.model_copy(), ())


def test_a_change_is_safe_to_log(tars_fleet):
    class Login(Settings, service="login"):
        token: SecretStr = SecretStr("hunter2-hunter2")
        header: str = "Bearer hunter2-hunter2"
        rate: int = 1

    watch = tars_fleet.join(Login).watch()
    tars_fleet.push("login", {"rate": 2})
    text = repr(next(watch))
    assert "hunter2" not in text
    assert text.index("rate=1") < text.index("rate=2")


def test_async_for_yields_a_change_and_ends_with_the_handle(tars_fleet):
    async def collect(live):
        watch, ratios = live.watch(), []
        tars_fleet.push("nested", {"ratio": 0.5})
        async for change in watch:
            ratios.append(change.new.ratio)
            live.close()
        return ratios

    assert asyncio.run(collect(tars_fleet.join(Nested))) == [0.5]
