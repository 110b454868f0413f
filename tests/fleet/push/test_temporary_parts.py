"""A permanent push over a temporary value."""

from typing import Any

import pytest
from pydantic import BaseModel, SecretStr

from tars_settings import PushError, Settings
from tars_settings.testing import InMemoryFleet


class Backend(BaseModel):
    host: str
    port: int = 80


class AppSettings(Settings, service="app"):
    hosts: list[str] = ["own"]
    tokens: list[SecretStr] = []
    backends: dict[str, Backend] = {}
    batch: int = 8
    password: SecretStr = SecretStr("")


@pytest.fixture(autouse=True)
def _worker(tars_fleet: InMemoryFleet) -> None:
    tars_fleet.join(AppSettings)


@pytest.mark.parametrize(
    ("temporary", "edited"),
    [
        ({"hosts": ["own", "guest"]}, {"hosts": ["own", "guest", "new"]}),
        ({"hosts": ["guest"]}, {"hosts": []}),
        ({"tokens": ["guest"]}, {"tokens": ["guest", "new"]}),
        ({"backends.a": {"host": "h"}}, {"backends.a.port": 1}),
    ],
)
def test_building_on_a_temporary_value_needs_a_ttl(
    tars_fleet: InMemoryFleet, temporary: dict[str, Any], edited: dict[str, Any]
) -> None:
    tars_fleet.push("app", temporary, for_s=600)
    with pytest.raises(PushError, match="temporary"):
        tars_fleet.push("app", edited)
    assert not tars_fleet.push("app", edited, for_s=600).cautions


@pytest.mark.parametrize("hosts", [["own", "guest"], ["own"], ["own", "new"], ["other"]])
def test_keeping_ending_or_replacing_a_temporary_list_is_no_loss(tars_fleet: InMemoryFleet, hosts: list[str]) -> None:
    tars_fleet.push("app", {"hosts": ["own", "guest"]}, for_s=600)
    assert not tars_fleet.push("app", {"hosts": hosts}).cautions


def test_an_unset_names_the_value_beneath_a_temporary_one(tars_fleet: InMemoryFleet) -> None:
    tars_fleet.push("app", {"batch": 16, "password": "hunter2"})
    tars_fleet.push("app", {"batch": 32, "password": "brief"}, for_s=600)
    warnings = " ".join(tars_fleet.push("app", unset=["batch", "password"]).warnings)
    assert "beneath it, 16." in warnings
    assert "hunter2" not in warnings


@pytest.mark.parametrize("is_replaced", [False, True], ids=["expired", "replaced"])
def test_an_unset_says_nothing_of_a_temporary_value_that_has_ended(tars_fleet: InMemoryFleet, is_replaced) -> None:
    tars_fleet.push("app", {"batch": 16})
    tars_fleet.push("app", {"batch": 32}, for_s=600)
    if is_replaced:
        tars_fleet.push("app", {"batch": 20})
    else:
        tars_fleet.advance(601)
    assert not tars_fleet.push("app", unset=["batch"]).cautions
