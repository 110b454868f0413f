"""Misspelt fields, in keys and in the files for `apply`."""

from pathlib import Path

import pytest
from pydantic import BaseModel

from tars_settings import PushError, Settings, join
from tars_settings.testing import InMemoryFleet
from tests.support.command_line import Person
from tests.support.waiting import wait_for_worker


class Tool(BaseModel):
    enabled: bool = True


class AppSettings(Settings, service="app"):
    tools: list[Tool] = []


def test_every_apply_names_an_ignored_field_once(tars_fleet: InMemoryFleet, tmp_path: Path) -> None:
    ann, file = Person("ann", tmp_path), tmp_path / "fleet.yaml"
    file.write_text("app: {tools: [{enabeld: false}]}")
    with join(AppSettings) as live:
        wait_for_worker(tars_fleet, "app")
        for options in (["--no-strict"], [], ["--dry-run"]):
            assert ann.type("apply", file, *options).count("no field 'enabeld'") == 1
            assert live.current.tools == [Tool(enabled=True)]


class Stream(BaseModel):
    url: str = ""


class Camera(BaseModel):
    fps: int = 10
    stream: Stream = Stream()


class Recorder(Settings, service="recorder"):
    cameras: dict[str, Camera] = {"lobby": Camera()}


@pytest.mark.parametrize(
    ("change", "error"),
    [
        ("cameras.lobby.fsp=3", "cameras.lobby has no field fsp. Did you mean cameras.lobby.fps?"),
        ("cameras.lobby.stream.ulr=rtsp://a", "has no field ulr. Did you mean cameras.lobby.stream.url?"),
        ("cameras.lobby.zoom:=3", "cameras.lobby has no field zoom. Its fields are fps, stream"),
    ],
)
def test_a_misspelt_field_in_a_dict_of_models_is_named(
    tars_fleet: InMemoryFleet, tmp_path: Path, change: str, error: str
) -> None:
    live = tars_fleet.join(Recorder)
    output = Person("ann", tmp_path).type("push", "recorder", change, exit_code=1)
    assert error in output
    assert "%2E" not in output
    assert live.current.cameras == {"lobby": Camera()}


def test_python_gets_the_same_advice(tars_fleet: InMemoryFleet) -> None:
    tars_fleet.join(Recorder)
    with pytest.raises(PushError, match=r"Did you mean cameras\.lobby\.fps\?"):
        tars_fleet.push("recorder", {"cameras.lobby.fsp": 3})


def test_the_name_of_a_new_entry_can_still_have_a_dot(tars_fleet: InMemoryFleet, tmp_path: Path) -> None:
    live = tars_fleet.join(Recorder)
    Person("ann", tmp_path).type("push", "recorder", 'cameras.floor.2:={"fps": 5}')
    assert live.current.cameras["floor.2"] == Camera(fps=5)
