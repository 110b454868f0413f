"""An argument, a file, the editor and the web UI store the same value for the same text."""

import json
from datetime import timedelta
from typing import Annotated, Any

import pytest
from pydantic import BaseModel, BeforeValidator, Field, TypeAdapter
from starlette.testclient import TestClient

from tars_settings import Settings
from tars_settings.ui import create_app
from tests.support.command_line import Person


class Doors:
    """The ways to give a setting of `app` a text, or a dict or list of texts."""

    def __init__(self, fleet, directory):
        self._fleet = fleet
        self._file = directory / "values.json"
        self.ann = Person("ann", directory)

    def _type(self, *arguments, **options):
        self.ann.type(*arguments, **options)
        self._fleet.refresh()  # The command has a connection of its own.

    def argument(self, key, value):
        self._type("push", "app", f"{key}={as_text(value)}")

    def file(self, key, value):
        self._file.write_text(json.dumps({key: value}))
        self._type("push", "app", "--file", self._file)

    def apply(self, key, value, *options, exit_code=0):
        self._file.write_text(json.dumps({"app": {key: value}}))
        self._type("apply", self._file, *options, exit_code=exit_code)

    def editor(self, key, value):
        self._file.write_text(f"{key}={as_text(value)}\n")
        self.ann.environment["VISUAL"] = f"cp {self._file}"
        self._type("edit", "app")

    def web_ui(self, key, value):
        page = TestClient(create_app(self._fleet, lambda _: "ann"), headers={"X-Requested-With": "tars-settings"})
        response = page.post("/api/push", json={"scope": "app", "texts": {key: as_text(value)}})
        assert response.is_success, response.text


def as_text(value):
    return value if isinstance(value, str) else json.dumps(value)


@pytest.fixture
def doors(tars_fleet, tmp_path):
    return Doors(tars_fleet, tmp_path)


DOORS = [Doors.argument, Doors.file, Doors.apply, Doors.editor, Doors.web_ui]


def with_entries(type_):
    class AppSettings(Settings, service="app"):
        entries: dict[str, type_] = {}

    return AppSettings


class Relay(BaseModel):
    is_on: bool = Field(True, alias="is-on")


class Room(BaseModel):
    is_lit: bool = True
    name: str = ""


Hexadecimal = Annotated[list[int], BeforeValidator(lambda texts: [int(text, 16) for text in texts])]


@pytest.mark.parametrize(
    ("type_", "typed", "stored"),
    [
        (bool, "off", False),
        (int, "007", 7),
        (float, "0,7", 0.7),
        (int | None, "null", None),
        (timedelta, "10m", "PT10M"),
        (list[bool], ["yes", "False"], [True, False]),
        (tuple[str, int], ["1", "2"], ["1", 2]),
        (Room, {"is_lit": "no", "name": "no"}, {"is_lit": False, "name": "no"}),
        (str, "off", "off"),
        (bool | str, "off", "off"),
        (Any, "5", "5"),
        (Hexadecimal, ["10"], ["10"]),
    ],
    ids=lambda value: as_text(value) if isinstance(value, str | list | dict) else "",
)
def test_an_entry_is_parsed_by_its_type(tars_fleet, doors, type_, typed, stored):
    live = tars_fleet.join(with_entries(type_))
    for door in DOORS:
        door(doors, "entries", {"a": typed})
        assert as_text(tars_fleet.values("app")) == as_text({"entries": {"a": stored}}), door.__name__
        assert live.current.entries == {"a": TypeAdapter(type_).validate_python(stored)}
        tars_fleet.push("app", unset=["entries"])


@pytest.mark.parametrize("door", DOORS)
def test_an_hour_and_thirty_is_refused_with_a_hint(tars_fleet, doors, door):
    tars_fleet.join(with_entries(timedelta))
    with pytest.raises(AssertionError, match="must end with a unit, as in 1h30m"):
        door(doors, "entries", {"a": "1h30"})
    assert tars_fleet.values("app") == {}


def test_a_field_of_an_item_is_parsed_under_its_alias(tars_fleet):
    tars_fleet.join(with_entries(list[Relay]))
    assert tars_fleet.parse("app", {"entries.a": [{"is-on": "off"}]}) == {"entries.a": [{"is-on": False}]}


@pytest.mark.parametrize("stored", [{"entries": {"a": "off"}}, {"entries.a": "off"}])
def test_a_stored_string_is_no_drift_from_the_value_that_workers_make_of_it(tars_fleet, doors, tmp_path, stored):
    tars_fleet.join(with_entries(bool))
    tars_fleet.push("app", stored)
    doors.apply("entries", {"a": "off"}, "--dry-run")
    doors.apply("entries", {"a": False}, "--dry-run")
    doors.apply("entries", {"a": "on"}, "--dry-run", exit_code=4)
    doors.ann.type("list", "--save", tmp_path / "saved.yaml")
    doors.ann.type("apply", tmp_path / "saved.yaml", "--dry-run")


@pytest.mark.parametrize(("type_", "stored", "wanted"), [(bool | str, "off", False), (float, "0,7", 0.7)])
def test_apply_replaces_a_stored_string_that_workers_keep_or_reject(tars_fleet, doors, type_, stored, wanted):
    live = tars_fleet.join(with_entries(type_))
    tars_fleet.push("app", {"entries": {"a": stored}}, force=True)
    doors.apply("entries", {"a": wanted})
    assert live.current.entries == {"a": wanted}


def test_an_edit_does_not_push_a_stored_string_that_it_leaves_alone(tars_fleet, doors):
    tars_fleet.join(with_entries(bool))
    tars_fleet.push("_all", {"entries.a": "off"})
    doors.web_ui("entries", {"a": "off", "b": "on"})
    assert tars_fleet.history("app")[0].values == {"entries.b": True}


@pytest.mark.parametrize("door", DOORS)
def test_an_alias_can_have_a_hyphen(tars_fleet, doors, door):
    class AppSettings(Settings, service="app"):
        verbosity: int = Field(1, alias="log-level")

    live = tars_fleet.join(AppSettings)
    door(doors, "log-level", "3")
    assert (live.current.verbosity, tars_fleet.values("app")) == (3, {"verbosity": 3})
    doors.apply("log-level", 3, "--dry-run", "--prune")
    doors.ann.type("unset", "app", "log-level")
    assert live.current.verbosity == 1
