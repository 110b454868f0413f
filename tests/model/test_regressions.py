"""Histories in which long runs of the model test found a fault, reduced to explicit scenarios."""

import pytest
from pydantic import BaseModel, Field

from tars_settings import Settings
from tars_settings.fleet.changes import Changes
from tars_settings.fleet.preview.preview import preview_push
from tars_settings.testing import InMemoryFleet


class Db(BaseModel):
    port: int = Field(5, lt=100)


class App(Settings, service="app"):
    threshold: int = 50
    db: Db = Db()


class Renamed(Settings, service="app"):
    gate: int = Field(50, lt=100, validation_alias="threshold")


class Limited(Settings, service="app"):
    quotas: dict[str, Db] = {}


@pytest.fixture
def fleet():
    with InMemoryFleet(manual_clock=True) as fleet:
        yield fleet


def test_a_push_that_equals_a_rollback_is_not_a_repetition_of_it(fleet):
    live = fleet.join(App)
    fleet.push("app", {"threshold": 1})
    fleet.roll_back("app")
    assert not fleet.push("app", unset=["threshold"], reason="to be sure").is_unchanged
    fleet.roll_back("app")
    assert live.current.threshold == 50


def test_a_setting_is_listed_under_both_names_while_a_rename_is_deployed(fleet):
    old = fleet.join(App, instance="old")
    fleet.push("app", {"threshold": 1})
    new = fleet.join(Renamed, instance="new")

    def listed():
        values = {setting.info.key: setting.value for setting in fleet.settings("app")}
        return values["threshold"], values["gate"]

    assert listed() == (old.current.threshold, new.current.gate) == (1, 1)
    fleet.push("app", {"gate": 2})
    assert listed() == (old.current.threshold, new.current.gate) == (2, 2)
    fleet.push("app", {"threshold": 3})
    assert listed() == (old.current.threshold, new.current.gate) == (3, 3)
    fleet.push("app", {"threshold": 500}, force=True)
    assert (old.current.threshold, new.current.gate) == (500, 3)
    assert [setting.info.key for setting in fleet.settings("app") if setting.refused] == ["gate"]


def test_a_push_names_the_overriding_value_that_the_worker_has_accepted(fleet):
    live = fleet.join(App, groups=["east"])
    fleet.push("app@east", {"db": {"port": 1}})
    fleet.push("app@east", {"db.port": 500}, force=True)
    fleet.push("app@east", {"db": {"port": 2}})
    fleet.roll_back("app@east")
    result = fleet.push("app", {"db.port": 3})
    assert live.current.db.port == 1
    assert [it.message for it in result.stronger] == ["1, the value of app@east"]


def test_a_push_names_the_overriding_value_after_a_rejected_rollback_has_ended_its_unset(fleet):
    live = fleet.join(App, groups=["east"])
    fleet.push("app@east", {"db.port": 1})
    rejected = fleet.push("app@east", {"db.port": 500}, force=True)
    fleet.push("app@east", unset=["db.port"], for_s=50)
    fleet.roll_back("app@east", to=rejected.epoch)
    result = fleet.push("app", {"db.port": 3})
    assert live.current.db.port == 1
    assert [it.message for it in result.stronger] == ["1, the value of app@east"]


def test_a_preview_is_not_certain_of_an_override_whose_removal_was_rejected(fleet):
    live = fleet.join(Limited, groups=["east"])
    fleet.push("app@east", {"quotas.staff.port": 1})
    fleet.push("_all", {"quotas.staff.port": 500}, force=True)
    assert fleet.push("app@east", {"quotas": {}}, force=True).refused
    preview = preview_push(fleet.snapshot(), "app", Changes({"quotas.staff.port": 3}))
    fleet.push("app", {"quotas.staff.port": 3})
    assert live.current.quotas["staff"].port == 3
    assert [caveat.kind for caveat in preview.impact.caveats] == ["retried"]
