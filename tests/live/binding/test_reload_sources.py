"""`join` and `reload` read the local sources again, and lose nothing that `fetch` had read."""

import os
from pathlib import Path

import pytest
from pydantic import AliasChoices, BaseModel, Field
from pydantic_settings import BaseSettings

from tars_settings import FleetSettingsSource, Settings, explain, fetch, join
from tests.support.waiting import wait_until


class Db(BaseModel):
    host: str = "localhost"
    password: str = ""


class Shop(Settings, service="shop", env_file=".env", env_prefix="SHOP_", env_nested_delimiter="__", extra="ignore"):
    database: str = "sqlite://"
    token: str | None = None
    region: str = Field(default="", validation_alias=AliasChoices("REGION", "ZONE"))
    db: Db = Db()
    roles: dict[str, str] = {}


@pytest.fixture(autouse=True)
def directories(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("data").mkdir()
    Path(".env").write_text("SHOP_DATABASE=postgres://db/shop\n")


@pytest.mark.parametrize("duplicate", [lambda settings: settings, Shop.model_copy], ids=["original", "copy"])
def test_join_keeps_values_whose_source_has_vanished(tars_fleet, monkeypatch, duplicate):
    for name, value in {"SHOP_TOKEN": "abc", "SHOP_DB__PASSWORD": "sesame", "SHOP_DB__HOST": "db"}.items():
        monkeypatch.setenv(name, value)
    settings = duplicate(fetch(Shop))
    before = settings.model_dump()
    Path(".env").unlink()
    monkeypatch.delenv("SHOP_TOKEN")
    monkeypatch.delenv("SHOP_DB__PASSWORD")
    with join(settings) as live:
        assert settings.model_dump() == live.current.model_dump() == before
        result = tars_fleet.push("shop", {"token": "pushed", "database": "pushed", "db.password": "pushed"})
        assert {note.key for note in result.hidden} == {"token", "database", "db.password"}
        assert settings.model_dump() == before
        assert explain(settings, "token").winner.source == "environment"


def test_join_takes_values_that_have_appeared_or_changed(tars_fleet, monkeypatch):
    monkeypatch.setenv("REGION", "old")
    settings = fetch(Shop)
    Path(".env").unlink()
    monkeypatch.delenv("REGION")
    for name in ("SHOP_DATABASE", "SHOP_TOKEN", "ZONE"):
        monkeypatch.setenv(name, "new")
    with join(settings):
        assert (settings.database, settings.token, settings.region) == ("new", "new", "new")


def test_a_vanished_value_still_overrides_weaker_sources(tars_fleet, monkeypatch):
    Path(".env").write_text("SHOP_TOKEN=file\nREGION=file\n")
    monkeypatch.setenv("SHOP_TOKEN", "environment")
    monkeypatch.setenv("ZONE", "environment")
    settings = fetch(Shop)
    before = settings.model_dump()
    monkeypatch.delenv("SHOP_TOKEN")
    monkeypatch.delenv("ZONE")
    with join(settings):
        assert settings.model_dump() == before
        assert settings.token == "environment"


@pytest.mark.parametrize("joins_instance", [False, True])
def test_reload_reads_the_same_files_after_a_change_of_directory(tars_fleet, tmp_path, joins_instance):
    class WithSecrets(Shop, secrets_dir="secrets"):
        pass

    Path("secrets").mkdir()
    Path("secrets", "shop_token").write_text("old")
    Path("data", ".env").write_text("SHOP_DATABASE=of another program\n")
    target = fetch(WithSecrets) if joins_instance else WithSecrets
    os.chdir("data" if joins_instance else ".")
    with join(target) as live:
        assert live.current.database == "postgres://db/shop"
        os.chdir(tmp_path / "data")
        (tmp_path / ".env").write_text("SHOP_DATABASE=new\n")
        (tmp_path / "secrets" / "shop_token").write_text("new")
        live.reload()
        wait_until(lambda: (live.current.database, live.current.token) == ("new", "new"))
        assert explain(live.current, "database").winner.place == f"SHOP_DATABASE in {tmp_path / '.env'}"


def test_join_finds_a_file_that_only_the_new_directory_has(tars_fleet, tmp_path):
    os.chdir("data")
    settings = fetch(Shop)
    os.chdir(tmp_path)
    with join(settings):
        assert settings.database == "postgres://db/shop"


def test_reload_keeps_what_join_has_kept_but_not_a_line_that_is_deleted_later(tars_fleet, monkeypatch):
    monkeypatch.setenv("SHOP_TOKEN", "abc")
    settings = fetch(Shop)
    monkeypatch.delenv("SHOP_TOKEN")
    with join(settings) as live:
        Path(".env").write_text("")
        live.reload()
        wait_until(lambda: settings.database == "sqlite://")
        assert settings.token == "abc"


def test_join_starts_from_the_cache_of_fetch_although_its_directory_is_relative(fleet, operator, monkeypatch):
    operator.push("shop", {"token": "pushed"}, force=True)
    monkeypatch.setenv("TARS_SETTINGS_STATE_DIR", "relative")
    settings = fetch(Shop, 60)
    os.chdir("data")
    with join(settings) as live:
        assert settings.token == "pushed"
        assert live.wait_until_ready(60)
    assert not os.listdir()


@pytest.mark.parametrize(("url", "token"), [(None, "newer"), ("", None)], ids=["removed", "opted out"])
def test_join_follows_the_fleet_of_fetch_unless_a_variable_has_changed(fleet, operator, monkeypatch, url, token):
    operator.push("shop", {"token": "pushed"}, force=True)
    settings = fetch(Shop, 60)
    monkeypatch.delenv("TARS_SETTINGS_FLEET_KEY")
    if url is not None:
        monkeypatch.setenv("TARS_SETTINGS_BROKER", url)
    with join(settings):
        assert settings.token == (token and "pushed")
        operator.push("shop", {"token": "newer"}, force=True)
        wait_until(lambda: settings.token == token)


def test_join_does_not_keep_an_entry_that_was_edited_out_of_a_dict(tars_fleet, monkeypatch):
    monkeypatch.setenv("SHOP_ROLES", '{"ann": "admin", "bob": "admin"}')
    monkeypatch.setenv("SHOP_ROLES__CAT", "guest")
    settings = fetch(Shop)
    monkeypatch.setenv("SHOP_ROLES", '{"ann": "admin"}')
    monkeypatch.delenv("SHOP_ROLES__CAT")
    with join(settings):
        assert settings.roles == {"ann": "admin", "cat": "guest"}


def test_join_keeps_an_object_whose_variable_has_gone_beside_that_of_a_part(tars_fleet, monkeypatch):
    monkeypatch.setenv("SHOP_DB", '{"password": "sesame"}')
    monkeypatch.setenv("SHOP_DB__HOST", "db")
    settings = fetch(Shop)
    monkeypatch.delenv("SHOP_DB")
    with join(settings):
        assert settings.db == Db(host="db", password="sesame")


def test_a_push_still_overrides_a_vanished_value_of_a_weaker_source(tars_fleet):
    class FleetFirst(Shop):
        @classmethod
        def settings_customise_sources(cls, settings_cls, dotenv_settings, **others):
            return FleetSettingsSource(settings_cls), dotenv_settings

    settings = fetch(FleetFirst)
    Path(".env").unlink()
    with join(settings):
        assert settings.database == "postgres://db/shop"
        assert tars_fleet.push("shop", {"database": "pushed"}).applied
        assert settings.database == "pushed"


def test_an_optional_file_is_looked_for_beside_the_others(tars_fleet, tmp_path):
    settings = fetch(Shop, arguments={"_env_file": (".env", "local.env")})
    Path("data", "local.env").write_text("SHOP_TOKEN=of another program\n")
    os.chdir("data")
    with join(settings) as live:
        assert settings.token is None
        (tmp_path / "local.env").write_text("SHOP_TOKEN=own\n")
        live.reload()
        wait_until(lambda: settings.token == "own")


def test_the_secret_of_a_nested_class_stays_masked_when_its_file_has_gone(tars_fleet):
    class Vault(BaseSettings, secrets_dir="data"):
        dsn: str = ""

    class App(Shop):
        vault: Vault = Field(default_factory=Vault)

    Path("data", "dsn").write_text("hunter2")
    settings = fetch(App)
    Path("data", "dsn").unlink()
    with join(settings) as live:
        tars_fleet.settle()
        assert settings.vault.dsn == "hunter2"
        assert "hunter2" not in f"{explain(settings, 'vault.dsn')} {explain(live.current, 'vault')}"
        assert "hunter2" not in repr(tars_fleet.ask(tars_fleet.workers("shop"), ["vault.dsn"]))


def test_join_keeps_a_vanished_value_two_models_deep(tars_fleet, monkeypatch):
    class Regional(Shop):
        replicas: dict[str, Db] = {}

    monkeypatch.setenv("SHOP_REPLICAS__EU__HOST", "db")
    monkeypatch.setenv("SHOP_REPLICAS__EU__PASSWORD", "sesame")
    settings = fetch(Regional)
    monkeypatch.delenv("SHOP_REPLICAS__EU__PASSWORD")
    with join(settings) as live:
        assert settings.replicas == live.current.replicas == {"eu": Db(host="db", password="sesame")}
