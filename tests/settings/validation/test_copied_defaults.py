"""With `nested_model_default_partial_update`, pydantic-settings copies a default into the local values."""

import json

import pytest
from pydantic import BaseModel, Field
from pydantic_settings import InitSettingsSource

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
