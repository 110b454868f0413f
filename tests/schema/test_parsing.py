"""Durations and choices in user input."""

from collections.abc import Callable
from datetime import timedelta
from enum import Enum
from pathlib import Path
from typing import Any, Literal
from unicodedata import normalize

import pytest
from pydantic import BaseModel
from starlette.testclient import TestClient

import tars_settings
from tars_settings import Settings
from tars_settings.testing import InMemoryFleet
from tars_settings.ui import create_app
from tests.support.command_line import Person
from tests.support.waiting import wait_for_worker

pytestmark = pytest.mark.in_memory

Join = Callable[..., Any]


class RobotSettings(Settings, service="robot"):
    pause: timedelta = timedelta(seconds=5)


@pytest.mark.parametrize("text", ["10m", "600", "PT10M"])
def test_a_duration_can_be_typed_in_several_ways(ann: Person, join: Join, text: str) -> None:
    """O8."""
    robot = join("kitchen", RobotSettings)
    ann.type("push", "robot", f"pause={text}")
    assert robot.current.pause == timedelta(minutes=10)


def test_a_wrong_duration_is_explained(ann: Person, join: Join) -> None:
    """O8, O9."""
    join("kitchen", RobotSettings)
    assert "pause must be a duration such as 10m" in ann.type("push", "robot", "pause=soon", exit_code=1)
    assert "'soon' is not a duration" in ann.type("push", "robot", "pause=1s", "--for", "soon", exit_code=2)
    assert "--for" in ann.type("push", "robot", "pause=1s", "--for", "0s", exit_code=2)


CAFE, TYPED = "café", normalize("NFD", "café")


class Room(Enum):
    HALL = "hall"
    CAFE = CAFE


class Stop(BaseModel):
    room: Room = Room.HALL


class TourSettings(Settings, service="tour"):
    room: Room | None = None
    decomposed: Literal["hall", "cafe\u0301"] = "hall"
    both: Literal["hall", "caf\u00e9", "cafe\u0301"] = "hall"
    free: Literal["café"] | str = ""
    rooms: list[Room] = []
    pair: tuple[str, Room] = ("", Room.HALL)
    stops: dict[str, Stop] = {}


@pytest.mark.parametrize(
    ("key", "text", "expected"),
    [
        ("room", TYPED, Room.CAFE),
        ("room", "\uff48all", Room.HALL),
        ("decomposed", CAFE, TYPED),
        ("both", TYPED, TYPED),
        ("both", CAFE, CAFE),
        ("free", TYPED, TYPED),
        ("rooms", f"hall,{TYPED}", [Room.HALL, Room.CAFE]),
        ("pair", f'["{TYPED}", "{TYPED}"]', (TYPED, Room.CAFE)),
        ("stops", f'{{"a": {{"room": "{TYPED}"}}}}', {"a": Stop(room=Room.CAFE)}),
    ],
)
def test_a_choice_matches_in_another_unicode_normal_form(
    ann: Person, join: Join, key: str, text: str, expected: Any
) -> None:
    tour = join("kitchen", TourSettings)
    ann.type("push", "tour", f"{key}={text}")
    assert getattr(tour.current, key) == expected


@pytest.mark.parametrize(
    ("name", "content"),
    [
        ("v.env", f'ROOM={TYPED}\nROOMS=["{TYPED}"]'),
        ("v.yaml", f"room: {TYPED}\nrooms: [{TYPED}]"),
        ("v.toml", f'room = "{TYPED}"\nrooms = ["{TYPED}"]'),
        ("", ""),
    ],
)
def test_a_choice_in_a_file_or_in_json_matches_too(
    ann: Person, join: Join, tmp_path: Path, name: str, content: str
) -> None:
    tour = join("kitchen", TourSettings)
    if name:
        (tmp_path / name).write_text(content, encoding="utf-8")
    ann.type("push", "tour", *(("--file", tmp_path / name) if name else (f'room:="{TYPED}"', f'rooms:=["{TYPED}"]')))
    assert (tour.current.room, tour.current.rooms) == (Room.CAFE, [Room.CAFE])


def test_a_choice_from_the_web_ui_matches_too(tars_fleet: InMemoryFleet) -> None:
    page = TestClient(create_app(tars_fleet, lambda _: "ann"))
    with tars_settings.join(TourSettings) as tour:
        wait_for_worker(tars_fleet, "tour")
        texts = {"room": TYPED, "rooms": f"hall\n{TYPED}"}
        assert page.post("/api/push", json={"scope": "tour", "texts": texts}).status_code == 200
        assert (tour.current.room, tour.current.rooms) == (Room.CAFE, [Room.HALL, Room.CAFE])
