"""Misspelt fields in the files for `apply`."""

from pathlib import Path

from pydantic import BaseModel

from tars_settings import Settings, join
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
        for options in ([], [], ["--dry-run"]):
            assert ann.type("apply", file, *options).count("no field 'enabeld'") == 1
            assert live.current.tools == [Tool(enabled=True)]
