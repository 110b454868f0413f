"""A class that inherits from both `Settings` and the settings class of a framework."""

from pathlib import Path
from types import SimpleNamespace

import pytest
from pydantic_settings import BaseSettings, EnvSettingsSource, TomlConfigSettingsSource

from tars_settings import FleetSettingsSource, Settings, explain, fetch
from tests.docs.reader import DOCS, read_blocks


class Framework(BaseSettings, env_prefix="FRAMEWORK_"):
    url: str = "cloud"
    rate: int = 1

    @classmethod
    def settings_customise_sources(cls, settings_cls, init_settings, env_settings, **_):
        legacy = EnvSettingsSource(settings_cls, env_prefix="LEGACY_")
        return TomlConfigSettingsSource(settings_cls, "framework.toml"), env_settings, legacy, init_settings


class App(Settings, Framework, service="app"):
    pass


@pytest.fixture(autouse=True)
def framework_file(no_fleet):
    Path("framework.toml").write_text('url = "self-hosted"\n')


def test_the_sources_of_a_framework_rank_between_the_fleet_and_the_defaults(tars_fleet, monkeypatch):
    settings = fetch(App)
    tars_fleet.join(settings)
    assert settings.url == Framework().url == "self-hosted"
    assert tars_fleet.push("app", {"url": "pushed"}).applied
    assert settings.url == "pushed"

    monkeypatch.setenv("FRAMEWORK_URL", "environment")
    origins = explain(App(url="argument"), "url").origins
    assert [origin.value for origin in origins] == ["argument", "environment", "pushed", "self-hosted", "cloud"]

    tars_fleet.push("app", unset=["url"])
    assert settings.url == "self-hosted"


def test_a_second_environment_source_is_not_taken_for_the_first(tars_fleet, monkeypatch):
    monkeypatch.setenv("FRAMEWORK_URL", "environment")
    monkeypatch.setenv("LEGACY_RATE", "2")
    live = tars_fleet.join(App)
    assert (live.current.url, live.current.rate) == ("environment", 2)
    assert explain(live.current, "url").winner.place == "FRAMEWORK_URL"

    assert tars_fleet.push("app", {"rate": 3}).applied
    assert live.current.rate == 3
    assert {setting.info.key: setting.set_locally for setting in tars_fleet.settings("app")} == {"url": 1, "rate": 0}


def test_a_base_class_does_not_add_the_fleet_a_second_time(tars_fleet):
    class Shared(BaseSettings):
        @classmethod
        def settings_customise_sources(cls, settings_cls, **sources):
            return FleetSettingsSource(settings_cls), *sources.values()

    class Own(Settings, Shared, service="app"):
        rate: int = 1

    tars_fleet.push("app", {"rate": 2}, force=True)
    settings = fetch(Own, arguments={"rate": 3})
    assert settings.rate == 3
    assert sum(name.startswith("FleetSettingsSource") for name in settings.__provenance__.local.by_source) == 1


def test_the_advice_for_a_skipped_init_keeps_the_options_of_the_framework(tars_fleet, monkeypatch):
    class WithInit(BaseSettings, env_prefix="FRAMEWORK_"):
        url: str = "cloud"

        def __init__(self, **values):
            super().__init__(**values)

    class Before(Settings, WithInit, service="app"):
        pass

    class Advised(WithInit, Settings, service="app"):
        model_config = WithInit.model_config

    monkeypatch.setenv("FRAMEWORK_URL", "self-hosted")
    (problem,) = tars_fleet.join(Before, instance="before").status.problems
    assert "`model_config = WithInit.model_config`" in problem
    live = tars_fleet.join(Advised, instance="advised")
    assert (live.current.url, live.status.problems) == ("self-hosted", ())


@pytest.mark.parametrize(("number", "url"), [(0, "environment"), (1, "self-hosted"), (2, "self-hosted")])
def test_the_classes_of_the_migration_guide_have_the_order_that_it_states(tars_fleet, monkeypatch, number, url):
    blocks = list(read_blocks(DOCS / "library" / "migration.rst", "Extend a framework class"))
    namespace = {"framework": SimpleNamespace(Settings=Framework), "__name__": __name__}
    namespace |= {"Settings": Settings, "FleetSettingsSource": FleetSettingsSource}
    exec(blocks[number].text, namespace)

    monkeypatch.setenv("FRAMEWORK_URL", "environment")
    live = tars_fleet.join(namespace["ShopSettings"])
    tars_fleet.push("shop", {"url": "pushed", "rate": 2})
    assert (live.current.url, live.current.rate) == (url, 2)
    assert "environment" in [origin.value for origin in explain(live.current, "url").origins]
