"""`list`, `get` and `explain` never present a value as the service's if workers hold another one."""

import json
import os
from collections.abc import Callable
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest
from pydantic import AliasPath, BaseModel, Field, SecretStr, create_model
from pydantic_settings import BaseSettings, PydanticBaseSettingsSource

import tars_settings
from tars_settings import FleetSettingsSource, Settings
from tars_settings.protocol.status import LocalKeys, encode_status
from tars_settings.testing import InMemoryFleet
from tests.support.command_line import Person, Workers
from tests.support.waiting import wait_for_worker, wait_until

pytestmark = pytest.mark.in_memory
Join = Callable[..., Any]


class Audio(BaseModel):
    gain: int = 1
    rate: int = 16_000


class Api(Settings, service="api", env_prefix="API_", env_nested_delimiter="__"):
    url: str
    port: int = Field(default=587, gt=0)
    audio: Audio = Audio(rate=8_000)
    levels: dict[str, str] = {"web.access": "INFO"}
    rooms: dict[str, dict[str, Any]] = {"hall": {"gain": 2, "name": None, "password": "sesame"}}
    vault: dict[str, SecretStr] = {}
    tags: list[str] = Field(default_factory=lambda: ["a"])
    salt: SecretStr = SecretStr("pepper")


@pytest.fixture
def api(join: Join) -> Join:
    return lambda name, **variables: join(name, Api, API_URL="http://db", **variables)


def row(ann: Person, key: str, scope: str = "api") -> str:
    lines = ann.run("list", scope, "--all").stdout.splitlines()
    return next(" ".join(line.split()[1:]) for line in lines if line.startswith(f"{key} "))


def test_the_status_has_neither_values_nor_entry_names(api: Join, tars_fleet: InMemoryFleet) -> None:
    api("one", API_LEVELS__SK_LIVE="hush", API_AUDIO__GAIN="3")
    wait_for_worker(tars_fleet, "api")
    (worker,) = tars_fleet.workers("api")
    assert worker.status.local == (
        LocalKeys("environment", ("url", "audio.gain", "levels")),
        LocalKeys("environment", ("audio.rate",), overridable=True, indirect=True),
    )
    assert not any(text in encode_status(worker.status).lower() for text in (b"sk_live", b"hush", b"http"))


def test_list_counts_the_workers_with_a_local_value(ann: Person, api: Join) -> None:
    api("one", API_PORT="1025"), api("two")
    assert row(ann, "url") == "set on 2 workers string environment"
    assert row(ann, "port") == "587 integer above 0 default; 1 worker sets it in its environment"
    assert row(ann, "tags").startswith("computed")
    assert row(ann, "salt").startswith("**********")
    port = ann.read("list", "api", "port")[0]
    assert (port["value"], port["workers"], port["set_locally"], port["local_sources"]) == (587, 2, 1, ["environment"])
    assert "api@one  has a local value for port: its environment sets it" in ann.type("explain", "api", "port")
    ann.type("push", "api", "port=25")
    assert row(ann, "port").endswith("1 worker sets it in its environment")


def test_a_default_that_a_local_sibling_discards_is_not_listed_until_it_is_pushed(ann: Person, api: Join) -> None:
    live = api("one", API_AUDIO__GAIN="3")
    assert (live.current.audio.rate, row(ann, "audio.rate")) == (16_000, "set on 1 worker integer environment")
    ann.type("push", "api", "audio.rate=44100")
    assert (live.current.audio.rate, ann.run("get", "api", "audio.rate").output) == (44_100, "44100\n")


def test_get_warns_unless_it_prints_what_workers_hold(ann: Person, api: Join) -> None:
    live = api("one", API_PORT="1025", API_SALT="local")
    result = ann.run("get", "api", "port")
    assert (result.exit_code, result.stdout) == (0, "587\n")
    assert "port is set locally on 1 worker (environment)" in result.stderr
    assert ann.type("get", "api@one", "port") == "1025\n"
    assert ann.type("get", "api", "audio.gain") == "1\n"
    assert "salt is set locally" in ann.run("get", "api@one", "salt", "--reveal").stderr
    assert "each worker computes it" in ann.run("get", "api", "tags").stderr
    ann.type("push", "api@one", "audio.gain=2")
    assert "overridden for api@one" in ann.run("get", "api", "audio.gain").stderr
    live.close()
    wait_until(lambda: "No worker is online" in ann.run("get", "api", "port").stderr)
    assert row(ann, "url") == "required string"
    assert "url is required" in ann.run("get", "api", "url").stderr


def test_a_rejected_value_is_marked(ann: Person, api: Join) -> None:
    live = api("one")
    ann.type("push", "api", "port=-1", "--force", exit_code=1)
    assert live.current.port == 587
    assert row(ann, "port").endswith("rejected by 1 worker")
    for command in (["list", "api"], ["get", "api", "port"], ["list", "api", "--save", "-"]):
        assert "port is rejected by 1 worker" in ann.run(*command).stderr
    ann.type("push", "api", "port=1")
    assert "rejected" not in ann.type("list", "api")


def test_status_and_push_name_the_reported_source(ann: Person, workers: Workers) -> None:
    with patch.dict(os.environ, workers.environment("one")), tars_settings.join(settings := Api(url="http://db")):
        workers.wait_for("one", "api")
        settings.port = 7
        assert "api@one sets it to http://db in an argument" in ann.type("push", "api", "url=other")
        assert "overrides url: an argument sets it" in ann.type("status")
        assert row(ann, "port").startswith("set on 1 worker integer above 0 assignment")


def test_status_has_one_row_for_the_local_overrides_of_a_worker(ann: Person, join: Join) -> None:
    keys = [f"n{number:02}" for number in range(27)]
    fields: dict[str, Any] = dict.fromkeys(keys, (int, 0))

    class Base(Settings, service="api", env_prefix="API_"):
        pass

    large = create_model("Large", __base__=Base, **fields)
    join("many", large, **{f"API_{key.upper()}": "1" for key in keys})
    join("two", large, API_N00="1", API_N01="1")
    ann.type("push", "api", *(f"{key}=2" for key in keys))
    rows = [" ".join(line.split()) for line in ann.type("status").splitlines() if "overrides" in line]
    assert rows == [
        f"api@many ready overrides {', '.join(keys[:10])} and 17 more (--json lists all): its environment sets them",
        "api@two ready overrides n00, n01: its environment sets them",
    ]
    assert ann.read("status")["workers"][0]["notes"] == [f"overrides {key}: its environment sets it" for key in keys]


def test_status_names_the_source_of_each_local_override(ann: Person, workers: Workers) -> None:
    with patch.dict(os.environ, workers.environment("one"), API_PORT="1"), tars_settings.join(Api(url="http://db")):
        workers.wait_for("one", "api")
        ann.type("push", "api", "url=other", "port=2")
        (line,) = [line for line in ann.type("status").splitlines() if "overrides" in line]
        assert "overrides url: an argument sets it" in line
        assert "overrides port: its environment sets it" in line


def test_a_source_below_the_fleet_counts_until_a_value_is_pushed(ann: Person, join: Join) -> None:
    class Weak(Settings, service="api"):
        port: int = 587

        @classmethod
        def settings_customise_sources(
            cls, settings_cls: type[BaseSettings], env_settings: PydanticBaseSettingsSource, **_: Any
        ) -> Any:
            return FleetSettingsSource(settings_cls), env_settings

    live = join("one", Weak, PORT="1")
    assert row(ann, "port") == "set on 1 worker integer environment"
    ann.type("push", "api", "port=2")
    assert (live.current.port, ann.type("get", "api", "port")) == (2, "2\n")


def test_alias_paths_and_nested_settings_classes_are_reported(ann: Person, join: Join) -> None:
    class Db(BaseSettings, env_prefix="DB_"):
        host: str = "localhost"

    class Nested(Settings, service="api"):
        db: Db = Field(default_factory=Db)
        first: int = Field(default=0, validation_alias=AliasPath("numbers", 0))

    with pytest.MonkeyPatch.context() as monkeypatch:
        monkeypatch.setenv("DB_HOST", "far")
        live = join("one", Nested, NUMBERS="[5]")
        assert (live.current.db.host, live.current.first) == ("far", 5)
        assert row(ann, "db.host") == "set on 1 worker string environment"
        assert row(ann, "first") == "set on 1 worker integer environment"


def test_a_field_that_two_classes_share_is_local_only_in_one(ann: Person, join: Join) -> None:
    class Redis(Settings, service="api", env_prefix="REDIS_"):
        port: int = 6379

    class Db(Settings, service="api", env_prefix="DB_"):
        port: int = 5432

    join("one", Redis, REDIS_PORT="1"), join("one", Db)
    expected = {"REDIS_PORT": 1, "DB_PORT": 0}
    wait_until(lambda: {s["key"]: s["set_locally"] for s in ann.read("list", "api")} == expected)


def test_too_many_local_settings_are_unknown_rather_than_absent(ann: Person, join: Join) -> None:
    names = [f"a_rather_long_name_of_a_setting_{number}" for number in range(120)]

    class Base(Settings, service="api"):
        pass

    fields: dict[str, Any] = dict.fromkeys(names, (int, 0))
    join("one", create_model("Many", __base__=Base, **fields), **dict.fromkeys(names, "1"))
    assert "Local or rejected values are unknown for 1 worker" in ann.run("get", "api", names[0]).stderr


def test_save_keeps_only_the_matching_settings(ann: Person, api: Join, tmp_path: Path) -> None:
    api("one")
    ann.type("push", "api", "port=25", 'audio={"gain": 2, "rate": 3}', "levels.db=DEBUG")
    file = tmp_path / "saved.json"
    for term, expected in {"gain": {"audio.gain": 2}, "levels": {"levels.db": "DEBUG"}, "port": {"port": 25}}.items():
        file.unlink(missing_ok=True)
        ann.type("list", "api", term, "--save", file)
        assert json.loads(file.read_text()) == {"api": expected}
    assert "no setting of api matches" in ann.type("list", "api", "nothing", "--save", file, exit_code=2)
    assert json.loads(file.read_text()) == {"api": {"port": 25}}
    assert "Workers of api set url locally" in ann.type("list", "--save", file)


@pytest.mark.parametrize("scope", ["api", "api@one"])
def test_get_prints_one_entry(ann: Person, api: Join, scope: str) -> None:
    api("one")
    ann.type("push", "api", "levels.db=DEBUG", "levels.living-room=WARN", "levels.küche=ERROR", "vault.a=hush")
    expected = {
        "levels.db": "DEBUG",
        "levels.web.access": "INFO",
        "levels.web%2Eaccess": "INFO",
        "levels.living-room": "WARN",
        "levels.küche": "ERROR",
        "rooms.hall.gain": 2,
        "rooms.hall.name": None,
        "rooms.hall.password": "**********",
        "rooms.hall": {"gain": 2, "name": None, "password": "**********"},
        "vault.a": "**********",
    }
    for key, value in expected.items():
        assert ann.read("get", scope, key, exit_code=5 if "**********" in str(value) else 0) == value
    assert ann.type("get", scope, "levels.db") == "DEBUG\n"
    assert ann.read("get", scope, "vault.a", "--reveal") == "hush"
    assert "Did you mean levels.db?" in ann.type("get", scope, "levels.dbb", exit_code=1)
    for key in ("vault.b", "rooms.attic.gain", "rooms.hall.gain.x"):
        assert "has no" in ann.type("get", scope, key, exit_code=1)


def test_a_local_entry_is_known_only_to_its_worker(ann: Person, api: Join) -> None:
    api("one", API_LEVELS__DB="ERROR", API_AUDIO__GAIN="3")
    assert ann.type("get", "api@one", "levels.db") == "ERROR\n"
    assert ann.read("get", "api@one", "audio") == {"audio.gain": 3, "audio.rate": 16_000}
    assert "levels is set locally on 1 worker" in ann.type("get", "api", "levels.db", exit_code=1)


def test_a_value_from_a_secrets_directory_stays_on_the_worker(ann: Person, join: Join, tmp_path: Path) -> None:
    directory = tmp_path / "mounted"
    directory.mkdir()
    for name, text in {"webhook": "hush", "extras": '{"a": "hush"}', "region": "eu-west"}.items():
        (directory / name).write_text(text)

    class Hooks(Settings, service="hooks", secrets_dir=directory):
        webhook: str = ""
        extras: dict[str, str] = {}
        region: str = Field(default="", json_schema_extra={"secret": False})

    join("one", Hooks)
    wait_until(lambda: "eu-west" in ann.run("list", "hooks@one").stdout)
    for line in ("list", "explain", "get {} webhook", "get {} extras", "explain {} webhook", "push {} webhook=new"):
        output = ann.run(*(line if "{}" in line else line + " {}").format("hooks@one").split()).output
        assert "***" in output
        assert "hush" not in output


def test_a_pushed_value_is_not_presented_as_that_of_a_frozen_worker(ann: Person, workers: Workers) -> None:
    workers.join("two", Api, API_URL="http://db")
    frozen = workers.start("one", Api, API_URL="http://db", TARS_SETTINGS_FOLLOW="no")
    wait_until(lambda: "frozen" in ann.run("status").stdout)
    ann.type("push", "api", "port=25")
    assert frozen.current.port == 587
    for command in ("get", "list", "explain"):
        warned = ["other values: api@one" in ann.run(command, s, "port").stderr for s in ("api", "api@one", "api@two")]
        assert warned == [True, True, False]


def test_a_pushed_value_is_not_presented_as_that_of_an_offline_worker(ann: Person, workers: Workers) -> None:
    workers.join("one", Api, API_URL="http://db").close()
    wait_until(lambda: "offline" in ann.run("status").stdout)
    ann.run("push", "api", "port=25")
    assert "api@one is offline" in ann.run("get", "api@one", "port").stderr
