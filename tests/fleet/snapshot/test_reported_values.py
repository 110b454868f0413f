"""What operators see is what workers use."""

from dataclasses import replace
from typing import Any

import pytest
from pydantic import BaseModel, Field, model_validator

from tars_settings import Fleet, Settings, join
from tars_settings.testing import InMemoryFleet


class Database(BaseModel):
    host: str
    port: int = 5432


class Server(BaseModel):
    port: int = 8080


class AppSettings(Settings, service="app"):
    quotas: dict[str, int] = {"guests": 5, "staff": 9}
    database: Database | None = None
    server: Server = Field(default=Server(), json_schema_extra={"restart": True})
    low: int = 2
    high: int = Field(default=10, json_schema_extra={"restart": True})

    @model_validator(mode="after")
    def _check_order(self) -> AppSettings:
        if self.low > self.high:
            raise ValueError("low must not be larger than high")
        return self


@pytest.fixture
def fleet() -> Any:
    with InMemoryFleet() as fleet:
        yield fleet


def shown(fleet: Fleet, key: str, scope: str = "app") -> Any:
    return {setting.info.key: setting.value for setting in fleet.settings(scope)}[key]


def test_entries_of_a_dict_are_shown_with_those_of_the_default(fleet: Fleet) -> None:
    with join(AppSettings) as live:
        fleet.push("app", {"quotas.night": 1})
        assert shown(fleet, "quotas") == live.current.quotas == {"guests": 5, "staff": 9, "night": 1}
        fleet.push("app", {"quotas": {"night": 2}})
        assert shown(fleet, "quotas") == live.current.quotas == {"night": 2}


def test_a_removed_setting_that_no_class_has_is_not_listed(fleet: Fleet) -> None:
    with join(AppSettings):
        fleet.push("app", {"old_flag": 1}, force=True)
        assert shown(fleet, "old_flag") == 1
        fleet.push("app", unset=["old_flag"])
        assert "old_flag" not in {setting.info.key for setting in fleet.settings("app")}


def test_an_operator_with_the_key_of_one_service_sees_only_its_values_over_those_for_all(fleet: Fleet) -> None:
    fleet.push("app", {"low": 3}, force=True)
    fleet.push("other", {"low": 4}, force=True)
    assert fleet.config.fleet_key
    config = replace(fleet.config, fleet_key=fleet.config.fleet_key.for_service("app"))
    with Fleet(config) as operator:
        assert operator.push("_all", {"low": 5}, force=True).is_stored
        assert [value.scope for value in operator.overrides("_all")] == ["app"]


def test_a_missing_field_is_named(fleet: Fleet) -> None:
    with join(AppSettings):
        (refusal,) = fleet.push("app", {"database.port": 5433}, force=True).refused
        assert (refusal.key, refusal.message) == ("database.port", "database.host: Field required")


def test_the_parts_of_an_object_need_a_restart_as_it_does(fleet: Fleet) -> None:
    with join(AppSettings):
        assert [answer.key for answer in fleet.push("app", {"server.port": 8081}).restart] == ["server.port"]


def test_a_refused_push_needs_no_restart(fleet: Fleet) -> None:
    with join(AppSettings):
        assert fleet.push("app", {"high": 30}).restart
        result = fleet.push("app", {"low": 5, "high": 4}, force=True)
        assert result.refused
        assert not result.restart
