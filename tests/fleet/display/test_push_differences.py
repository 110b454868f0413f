"""The history shows the diff that the preview showed, and no default that it cannot know."""

from typing import Any

import msgspec
import pytest
from pydantic import AliasChoices, BaseModel, Field, SecretStr

from tars_settings import Settings
from tars_settings.fleet.changes import Changes
from tars_settings.fleet.display.diff_lines import format_difference
from tars_settings.fleet.display.differences import Difference
from tars_settings.fleet.display.timeline import Timeline
from tars_settings.fleet.preview.preview import preview_push
from tars_settings.testing import InMemoryFleet


class Tool(BaseModel):
    name: str
    enabled: bool = False


class Db(BaseModel):
    host: str = "localhost"
    port: int = 1


class Cache(BaseModel):
    sizes: dict[str, int] = {"a": 1, "b": 2}


class App(Settings, service="app"):
    rate: int = 1
    tools: list[Tool] = [Tool(name="mail"), Tool(name="door")]
    limits: dict[str, int] = {"a": 1, "b": 2}
    prompt: str = "You are a careful assistant. Never unlock the front door for a stranger."
    db: Db = Db(host="db.example")
    cache: Cache = Cache()
    replica: Db | None = None
    token: int = Field(default_factory=int)
    pin: SecretStr = SecretStr("hunter2")
    url: str = "mqtt://ann:hunter2@host"


def tools(*enabled: str) -> list[dict[str, Any]]:
    return [{"name": name, "enabled": name in enabled} for name in ("mail", "door")]


def latest_differences(fleet: InMemoryFleet, scope: str) -> tuple[Difference, ...]:
    snapshot = fleet.snapshot()
    return Timeline(snapshot, "app").describe(snapshot.history(scope)[0]).differences


def to_lines(differences: tuple[Difference, ...]) -> list[str]:
    lines = []
    for line in map(format_difference, differences):
        text = "".join(piece.text for pieces in (line.pieces, *line.passages) for piece in pieces)
        lines.append(f"{line.sign} {line.label}: {text}")
    return sorted(lines)


@pytest.mark.parametrize(
    "steps",
    [
        [("app", {"cache": {"sizes": {"a": 1, "b": 3}}}), ("app", {"cache.sizes.b": 4, "cache.sizes.c": 5})],
        [("_all", {"limits.c": 3}), ("app", {"limits.a": 4, "limits.c": 5}), ("app", ["limits.a", "limits.c"])],
        [("app", {"rate": 1}), ("app@porto", {"rate": 1}), ("app", ["rate"]), ("app@porto", ["rate"])],
        [("app", {"prompt": App().prompt.replace("Never", "Always")}), ("app", ["prompt"])],
        [("app", {"tools": tools("door")}), ("app@porto", {"tools": tools("mail")}), ("app@porto", ["tools"])],
        [("app", {"limits.c": 3}), ("app@porto", {"limits": {"a": 1, "c": 4}}), ("app@porto", ["limits.a"])],
        [("app", {"limits": {"a": 1}}), ("app@porto", {"limits.b": 5}), ("app", ["limits"])],
        [("_all", {"limits.a": 2}), ("app", {"limits": {"c": 2}}), ("app", {"limits": {"c": 3}})],
        [("app", {"db": {"port": 2}}), ("app@porto", {"db.host": "b"}), ("app", ["db"])],
        [("app", {"replica.port": 2}), ("app", {"replica.host": "b"}), ("app", ["replica"])],
        [("app", {"replica": {"port": 2}}), ("app@porto", {"replica": None}), ("app@porto", ["replica"])],
        [("app", {"token": 1}), ("app", ["token"])],
    ],
)
def test_the_history_shows_the_diff_of_the_preview(tars_fleet: InMemoryFleet, steps: list[tuple[str, Any]]) -> None:
    tars_fleet.join(App, groups=["porto"])
    for scope, change in steps:
        values, unset = (change, ()) if isinstance(change, dict) else ({}, tuple(change))
        preview = preview_push(tars_fleet.snapshot(), scope, Changes(values, unset))
        tars_fleet.push(scope, values, unset=unset)
        assert to_lines(latest_differences(tars_fleet, scope)) == to_lines(preview.differences) != []


def test_entries_that_are_pushed_together_keep_the_old_values_of_a_renamed_field(tars_fleet):
    class Room(BaseModel):
        level: int = Field(1, validation_alias=AliasChoices("level", "volume"))

    class OldRoom(BaseModel):
        volume: int = 1

    class OldHouse(Settings, service="app"):
        rooms: dict[str, OldRoom] = {}

    class House(Settings, service="app"):
        rooms: dict[str, Room] = {}

    tars_fleet.push("app", {"rooms.a.volume": 2, "rooms.b.volume": 3})
    tars_fleet.push("app", {"rooms.a.level": 4, "rooms.b.level": 5})
    tars_fleet.join(House)
    tars_fleet.join(OldHouse, instance="old")  # While it runs, the history keeps both names.
    assert {(2, 4), (3, 5)} <= {(it.old, it.new) for it in latest_differences(tars_fleet, "app")}


def test_a_field_of_a_model_that_is_none_has_no_value(tars_fleet: InMemoryFleet) -> None:
    live = tars_fleet.join(App)
    tars_fleet.push("app", {"replica.port": 2})
    tars_fleet.push("app", {"replica.host": "b"})
    assert to_lines(latest_differences(tars_fleet, "app")) == ['+ replica.host: "localhost" (default) → "b"']
    tars_fleet.push("app", unset=["replica.host"])
    tars_fleet.push("app", unset=["replica.port"])
    assert live.current.replica is None
    assert to_lines(latest_differences(tars_fleet, "app")) == ["- replica.port: 2 → null (default)"]


def test_a_default_on_which_the_classes_disagree_has_no_value(tars_fleet: InMemoryFleet) -> None:
    class Newer(App):
        rate: int = 2

    tars_fleet.join(App, instance="old")
    tars_fleet.join(Newer, instance="new")
    tars_fleet.push("app", {"rate": 3})
    assert to_lines(latest_differences(tars_fleet, "app")) == ["+ rate: (default) → 3"]


@pytest.mark.parametrize("key", ["pin", "url"])
def test_a_default_with_a_secret_has_no_value(tars_fleet: InMemoryFleet, key: str) -> None:
    tars_fleet.join(App)
    tars_fleet.push("app", {key: "other"})
    (difference,) = latest_differences(tars_fleet, "app")
    assert (difference.old, difference.old_source) == (msgspec.UNSET, "default")
