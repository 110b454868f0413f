"""`list --save`: the fleet's values as files."""

import re
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from pydantic import AliasChoices, BaseModel, Field, SecretStr

import tars_settings
from tars_settings import Settings
from tars_settings.cli.formats import save_values as saved_values
from tars_settings.testing import InMemoryFleet
from tests.support.command_line import Person
from tests.support.waiting import wait_for_worker


class AppSettings(Settings, service="app", env_prefix="APP_"):
    text: str = ""
    yes: str = ""
    words: list[str] = []
    table: dict[str, Any] = {}
    ratio: float = 0.5
    mode: str | None = "auto"
    password: str = ""
    retries: int = 3


VALUES = {
    "text": "a 'quote', \"two\" \\ #1\nline\u2028 \U0001f916 \x7f",
    "yes": "1.10",
    "words": ["null", "a,b", "no"],
    "table": {"key with space": [1, 2.5, {"deep": True}]},
    "ratio": 1e-07,
    "retries": 5,
}


@pytest.fixture
def ann(tars_fleet: InMemoryFleet, tmp_path: Path) -> Any:
    with tars_settings.join(AppSettings):
        wait_for_worker(tars_fleet, "app")
        yield Person("ann", tmp_path)


@pytest.mark.parametrize("suffix", ["yaml", "toml", "json"])
def test_a_saved_fleet_is_the_same_after_apply(
    ann: Person, tars_fleet: InMemoryFleet, tmp_path: Path, suffix: str
) -> None:
    tars_fleet.push("app", VALUES)
    tars_fleet.push("app", {"retries": 9}, for_s=600)
    tars_fleet.push("app@kitchen", {"ratio": 0.25, "table.other": {}}, force=True)
    first, second = (tmp_path / f"{name}.{suffix}" for name in ("first", "second"))
    ann.type("list", "--save", first)
    ann.type("unset", "app", "--all"), ann.type("unset", "app@kitchen", "--all")
    tars_fleet.settle()
    assert tars_fleet.values("app", "kitchen") == {}
    ann.type("apply", first)
    tars_fleet.settle()
    assert tars_fleet.values("app") == VALUES
    ann.type("list", "--save", second)
    assert first.read_text() == second.read_text()


def test_a_file_is_the_same_without_workers_and_has_no_empty_scopes(
    tars_fleet: InMemoryFleet, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("TARS_SETTINGS_GROUPS", "workshop")
    ann = Person("ann", tmp_path)
    for scope in ("app", "app@test", "app@workshop", "app@hall"):  # `join` starts app@test.
        tars_fleet.push(scope, {"retries": 9}, force=True)
    ann.type("unset", "app@hall", "--all")
    with tars_settings.join(AppSettings):
        wait_for_worker(tars_fleet, "app")
        ann.type("list", "--save", tmp_path / "first.yaml")
    ann.type("status", "--forget")
    ann.type("list", "--save", tmp_path / "second.yaml", "--reveal")
    text = (tmp_path / "first.yaml").read_text()
    assert text == (tmp_path / "second.yaml").read_text()
    assert "hall" not in text


def test_an_env_file_has_the_variables_of_the_workers(ann: Person, tars_fleet: InMemoryFleet, tmp_path: Path) -> None:
    tars_fleet.push("app", VALUES)
    assert "6 values" in ann.type("list", "app", "--save", tmp_path / "app.env")
    assert "APP_RETRIES=5" in (tmp_path / "app.env").read_text()
    before = tars_fleet.values("app")
    ann.type("push", "app", "--file", tmp_path / "app.env")
    assert tars_fleet.values("app") == before


def test_a_program_without_this_library_reads_the_same_from_a_saved_env_file(
    tars_fleet: InMemoryFleet, tmp_path: Path
) -> None:
    class Server(BaseModel):
        certificate: str = ""
        port: int = 1
        retries: int = 2
        password: SecretStr = SecretStr("sesame")

    class ServerSettings(Settings, service="server"):
        server: Server = Server()
        tab: str = ""

    values = {"server.certificate": "-- BEGIN\r\nx\t\x0b\r\n-- END", "server.port": 5, "tab": "\a\b\f\r'\"\\"}
    with tars_settings.join(ServerSettings):
        wait_for_worker(tars_fleet, "server")
        tars_fleet.push("server", values)
        Person("ann", tmp_path).type("list", "server", "--save", tmp_path / ".env")
    assert "sesame" not in (tmp_path / ".env").read_text()
    read = ServerSettings(_env_file=tmp_path / ".env")
    assert read.tab == values["tab"]
    assert read.server == Server(certificate=values["server.certificate"], port=5)


def test_a_file_that_would_be_read_as_other_values_is_not_written(
    ann: Person, tars_fleet: InMemoryFleet, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The rules for writing have a mistake here, as they had before."""
    tars_fleet.push("app", {"text": "a b"})
    monkeypatch.setattr(saved_values, "json", SimpleNamespace(dumps=lambda *_, **__: '"a"'))
    monkeypatch.setattr(saved_values, "write_variable", lambda name, value: f"{name}=a")
    for name in ("app.yaml", "app.toml", ".env"):
        assert "was not written" in ann.type("list", "app", "--save", tmp_path / name, exit_code=3)
        assert not (tmp_path / name).exists()


def test_secrets_and_what_a_format_cannot_express_are_named(
    ann: Person, tars_fleet: InMemoryFleet, tmp_path: Path
) -> None:
    tars_fleet.push("app", {"mode": None, "unknown": "secret?"}, force=True)
    assert "app unknown was omitted, because it is secret or no worker defines it" in ann.type(
        "list", "--save", tmp_path / "app.json"
    )
    assert (
        "secret?" in ann.type("list", "--save", tmp_path / "all.json", "--reveal") + (tmp_path / "all.json").read_text()
    )
    for name in "app.toml", "app.env":
        assert "use a .yaml file" in ann.type("list", "app", "--save", tmp_path / name, exit_code=3)


def test_the_schema_of_files_completes_names_and_finds_wrong_ones(ann: Person, tmp_path: Path) -> None:
    schema = ann.read("schema")
    assert schema["properties"]["app"]["properties"]["retries"]["type"] == "integer"
    assert schema["properties"]["app"]["additionalProperties"] is schema["additionalProperties"] is False
    assert schema["patternProperties"] == {"^x-": {}, "^app@": {"$ref": "#/properties/app"}}
    assert any(re.search(pattern, "table.other") for pattern in schema["properties"]["app"]["patternProperties"])
    (tmp_path / "fleet.json").write_text('{"$schema": "fleet.schema.json", "app": {"retries": 4}}')
    assert "1 of 1 worker applied it" in ann.type("apply", tmp_path / "fleet.json")


def test_an_example_of_an_env_file_sets_nothing(ann: Person) -> None:
    lines = ann.type("schema", "app", "--env").splitlines()
    assert "# APP_RETRIES=3" in lines
    assert all(line.startswith("#") for line in lines if line)


def test_each_line_of_an_example_can_be_used_as_it_is(tars_fleet: InMemoryFleet, tmp_path: Path) -> None:
    class OddSettings(Settings, service="odd"):
        limit: int | None = None
        banner: str = 'open\n"all" \\n day'
        path: str = "${HOME}/x"

    with tars_settings.join(OddSettings):
        wait_for_worker(tars_fleet, "odd")
        text = Person("ann", tmp_path).type("schema", "odd", "--env")
    (tmp_path / ".env").write_text(re.sub("(?m)^# (?=[A-Z]+(=|$))", "", text))
    assert "BANNER=" in (tmp_path / ".env").read_text()
    assert OddSettings(_env_file=tmp_path / ".env") == OddSettings()


def test_an_editor_accepts_parts_of_objects_and_other_names(tars_fleet: InMemoryFleet, tmp_path: Path) -> None:
    class Database(BaseModel):
        host: str
        port: int = Field(default=1, validation_alias=AliasChoices("port", "old_port"))

    class ServerSettings(Settings, service="server"):
        database: Database = Database(host="localhost")

    with tars_settings.join(ServerSettings):
        wait_for_worker(tars_fleet, "server")
        database = Person("ann", tmp_path).read("schema")["properties"]["server"]["properties"]["database"]
    assert database["properties"].keys() == {"host", "port", "old_port"}
    assert "required" not in database


def test_a_misspelled_service_does_not_overwrite_the_file(ann: Person, tmp_path: Path) -> None:
    file = tmp_path / "saved.yaml"
    file.write_text("app: {retries: 9}")
    assert "Did you mean app?" in ann.type("list", "appp", "--save", file, exit_code=1)
    assert file.read_text() == "app: {retries: 9}"


@pytest.mark.parametrize("suffix", ["yaml", "toml", "json", "env"])
def test_entries_are_saved_in_the_order_of_their_dict(
    ann: Person, tars_fleet: InMemoryFleet, tmp_path: Path, suffix: str
) -> None:
    live = tars_fleet.join(AppSettings, instance="kitchen")
    for key, value in [("table.zulu", 1), ("yes", "x"), ("table.alpha", 2), ("retries", 4), ("table.zulu", 3)]:
        tars_fleet.push("app", {key: value})
    file = tmp_path / f"saved.{suffix}"
    ann.type("list", "app", "--save", file)
    assert re.findall("zulu|alpha", file.read_text()) == list(live.current.table) == ["zulu", "alpha"]
    assert re.findall("retries|zulu|yes", file.read_text().lower()) == ["retries", "zulu", "yes"]
