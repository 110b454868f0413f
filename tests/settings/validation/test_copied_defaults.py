"""With `nested_model_default_partial_update`, pydantic-settings copies a default into the local values."""

import json
from typing import Annotated, Literal

import pytest
from pydantic import BaseModel, Field, create_model
from pydantic_settings import BaseSettings, InitSettingsSource

from tars_settings import FleetSettingsSource, Settings


class Db(BaseModel):
    pools: dict[str, int] = {"read": 2, "write": 3}
    host: str = "localhost"
    port: int = 5432


class App(Settings, service="app", env_nested_delimiter="__", nested_model_default_partial_update=True):
    db: Db = Db(host="main")


@pytest.mark.parametrize(
    ("local", "values", "expected"),
    [
        ({}, {"db.pools": {"read": 1}}, {"read": 1}),
        ({}, {"db": {"pools": {}}}, {}),
        ({}, {"db.pools": {"write": 1, "read": 2}}, {"write": 1, "read": 2}),
        ({}, {"db.pools.admin": 1}, {"read": 2, "write": 3, "admin": 1}),
        ({"write": 9}, {"db.pools.admin": 1}, {"read": 2, "write": 9, "admin": 1}),
        ({"admin": 9}, {"db.pools": {"read": 1}}, {"admin": 9, "read": 1}),
        ({"write": 3}, {"db.pools": {"read": 1}}, {"write": 3, "read": 1}),
        ({"write": 3}, {"db.pools": {"write": 1}}, {"write": 3}),
    ],
)
@pytest.mark.parametrize("port", [77, 5432])
def test_only_local_entries_survive_a_whole_dict(tars_fleet, monkeypatch, local, values, expected, port):
    monkeypatch.setenv("DB", json.dumps({"pools": local, "port": port} if local else {"port": port}))
    settings = App()
    before = settings.model_dump()
    tars_fleet.join(settings)
    tars_fleet.push("app", values)
    assert list(settings.db.pools.items()) == list(expected.items())
    assert (settings.db.host, settings.db.port) == ("main", port)
    tars_fleet.roll_back("app")
    assert settings.model_dump() == before


def test_an_entry_from_a_source_below_the_fleet_stays(tars_fleet):
    class Layered(App):
        db: Db = Field(Db(), alias="database")

        @classmethod
        def settings_customise_sources(cls, settings_cls, **_):
            return FleetSettingsSource(cls), InitSettingsSource(cls, {"database": {"pools": {"admin": 9, "read": 8}}})

    live = tars_fleet.join(Layered)
    tars_fleet.push("app", {"db.pools": {"read": 1}})
    assert live.current.db.pools == {"read": 1, "admin": 9}


class Local(BaseModel, extra="forbid"):
    kind: Literal["local"] = "local"
    url: str = "http://localhost:9000"
    timeout: int = 5
    threads: int = 1


class Cloud(BaseModel, extra="forbid"):
    kind: Literal["cloud"] = "cloud"
    url: str = "https://stt.example.com"
    timeout: int = 30


Engine = Annotated[Local | Cloud, Field(discriminator="kind")]
DEFAULT_URL = "http://localhost:9001"


def define(base=Settings, **fields):
    options = {"env_nested_delimiter": "__", "nested_model_default_partial_update": True}
    if base is Settings:
        options["service"] = "app"
    return create_model("App", __base__=base, __cls_kwargs__=options, **fields)


@pytest.mark.parametrize("annotation", [Engine, Local | Cloud], ids=["discriminator", "plain union"])
@pytest.mark.parametrize("values", [{"engine.kind": "cloud"}, {"engine": {"kind": "cloud"}}], ids=["tag", "object"])
@pytest.mark.parametrize(("name", "value"), [("timeout", 10), ("url", DEFAULT_URL)], ids=["new", "as the default"])
def test_another_member_gets_its_own_defaults_and_the_variable(
    tars_fleet, monkeypatch, annotation, values, name, value
):
    monkeypatch.setenv(f"ENGINE__{name.upper()}", str(value))
    settings = define(engine=(annotation, Local(url=DEFAULT_URL)))()
    before = settings.model_dump()
    tars_fleet.join(settings)
    assert tars_fleet.push("app", values).summary == "1 of 1 worker applied it"
    assert settings.engine == Cloud(**{name: value})
    tars_fleet.roll_back("app")
    assert settings.model_dump() == before


def test_another_member_gets_its_own_defaults_inside_a_nested_model(tars_fleet, monkeypatch):
    class Speech(BaseModel):
        engine: Engine = Local()
        language: str = "en"

    monkeypatch.setenv("SPEECH__ENGINE__TIMEOUT", "10")
    live = tars_fleet.join(define(speech=(Speech, Speech(engine=Local(url=DEFAULT_URL), language="de"))))
    tars_fleet.push("app", {"speech.engine.kind": "cloud"})
    assert (live.current.speech.engine, live.current.speech.language) == (Cloud(timeout=10), "de")


@pytest.mark.parametrize("others", [{}, {"threads": 4}])
def test_a_host_that_sets_the_tag_keeps_its_default(tars_fleet, monkeypatch, others):
    monkeypatch.setenv("ENGINE", json.dumps({"kind": "local", **others}))
    live = tars_fleet.join(define(engine=(Engine, Local(url=DEFAULT_URL))))
    tars_fleet.push("app", {"engine.kind": "cloud", "engine.timeout": 7})
    assert live.current.engine == Local(url=DEFAULT_URL, timeout=7, **others)


def test_a_push_changes_only_its_field_if_the_host_has_selected_another_member(tars_fleet, monkeypatch):
    class Remote(Cloud, extra="ignore"):
        pass

    engine = (Local | Remote, Local(url=DEFAULT_URL))
    monkeypatch.setenv("ENGINE__KIND", "cloud")
    live = tars_fleet.join(define(engine=engine))
    tars_fleet.push("app", {"engine.timeout": 7})
    assert live.current.engine == define(BaseSettings, engine=engine)(engine={"timeout": 7}).engine
