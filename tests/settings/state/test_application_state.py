"""The application's own assignments and constructors, beside pushes."""

import pickle
from decimal import Decimal
from typing import Literal

import pytest
from pydantic import BaseModel, Field, model_validator
from pydantic_settings import BaseSettings

from tars_settings import PushError, Settings, explain, fetch, join


class Database(BaseModel):
    host: str = "localhost"
    port: int = 5432


class AppSettings(Settings, service="app"):
    low: int = 1
    high: int = 10
    words: list[str] = []
    db: Database = Database()

    @model_validator(mode="after")
    def _check(self):
        if self.low > self.high:
            raise ValueError("low is above high")
        return self


def test_an_assignment_is_explained_and_pushes_are_validated_against_it(tars_fleet):
    settings = AppSettings()
    with join(settings) as live:
        tars_fleet.settle()
        settings.high = 3
        assert explain(settings, "high").winner.source == "assignment"
        (used,) = tars_fleet.ask(tars_fleet.workers("app"), ["high"])["app@test"].settings
        assert (used.value, used.source) == (3, "assignment: by the application")
        with pytest.raises(PushError, match="low is above high"):
            tars_fleet.push("app", {"low": 5})
        assert tars_fleet.push("app", {"low": 5}, force=True).refused
        assert (settings.low, settings.high, live.current.high) == (1, 3, 3)


@pytest.mark.parametrize("pushed", [10, 20])
def test_an_assignment_gives_way_to_a_push_of_its_key_and_returns_with_the_rollback(tars_fleet, pushed):
    settings = AppSettings()
    with join(settings):
        settings.high, settings.db.port = 3, 1
        assert tars_fleet.push("app", {"high": pushed, "db.port": 5432}).applied
        assert (settings.high, settings.db.port) == (pushed, 5432)
        tars_fleet.roll_back("app")
        assert (settings.high, settings.db.port) == (3, 1)


def test_repeating_a_push_replaces_what_the_application_has_assigned_since(tars_fleet):
    settings = AppSettings()
    with join(settings):
        tars_fleet.push("app", {"high": 20})
        settings.high = 3
        assert tars_fleet.push("app", {"high": 20}).applied
        assert settings.high == 20


def test_invalid_assignments_stay_and_are_reported_but_block_no_push(tars_fleet):
    settings = AppSettings()
    settings.low = 99
    with join(settings) as live:
        assert tars_fleet.push("app", {"db.host": "new"}).applied
        assert (settings.low, settings.db.host) == (99, "new")
        assert "assigned values: " in live.status.problems[0]


def test_an_argument_is_not_shared_with_live_current(tars_fleet):
    settings = AppSettings(db=Database(host="own"))
    with join(settings) as live:
        tars_fleet.push("app", {"words": ["a"]})
        settings.words.append("b")
        settings.db.port = 1
        assert (live.current.words, live.current.db.port) == (["a"], 5432)
        tars_fleet.push("app", {"low": 2})
        assert (settings.words, settings.db.port) == (["a", "b"], 1)


class RegionalSettings(Settings, service="app"):
    host: str = "api"
    url: str = ""

    def __init__(self, region):
        super().__init__()
        self.url = f"{self.host}.{region}"


def test_a_constructor_runs_again_with_its_arguments(tars_fleet):
    settings = RegionalSettings("eu")
    with join(settings) as live:
        tars_fleet.push("app", {"host": "new"})
        assert settings.url == live.current.url == "new.eu"
        assert not live.status.problems


def test_fetch_runs_the_constructor(tars_fleet):
    class European(RegionalSettings):
        def __init__(self):
            super().__init__("eu")

    tars_fleet.push("app", {"host": "new"})
    assert fetch(European).url == "new.eu"


class Framework(BaseSettings):
    host: str = "api"

    def __init__(self, **values):
        super().__init__(**values)


class FrameworkSettings(Settings, Framework, service="app"):
    pass


@pytest.mark.parametrize(("model", "name"), [(RegionalSettings, "RegionalSettings"), (FrameworkSettings, "Framework")])
def test_a_constructor_that_cannot_run_is_reported_and_the_worker_starts(tars_fleet, model, name):
    with join(model) as live:
        tars_fleet.push("app", {"host": "new"})
        assert live.current.host == "new"
        assert f"{name}.__init__" in live.status.problems[0]


class Cat(BaseModel):
    kind: Literal["cat"] = "cat"
    age: int = 1


class Dog(BaseModel):
    kind: Literal["dog"] = "dog"
    age: int = 1
    barks: bool = True


class PetSettings(Settings, service="app"):
    pet: Cat | Dog = Field(default=Cat(), discriminator="kind")
    limits: dict[str, int] = {"a": 1, "b": 2}
    price: Decimal = Decimal("0.1")
    hosts: list[str] = []

    def __init__(self, **values):
        super().__init__(**values)
        self.hosts.append("localhost")


def test_a_push_to_a_part_applies_on_top_of_an_assigned_value(tars_fleet):
    settings = PetSettings()
    with join(settings) as live:
        settings.pet = Dog()
        del settings.limits["a"]
        settings.hosts.append("own")
        assert tars_fleet.push("app", {"pet.age": 3, "limits.b": 5}).applied
        for it in (settings, live.current):
            assert (it.pet, it.limits, it.hosts) == (Dog(age=3), {"b": 5}, ["localhost", "own"])


def test_a_field_of_another_union_member_is_not_reported_as_applied(tars_fleet):
    with join(PetSettings):
        result = tars_fleet.push("app", {"pet.barks": False})
        assert (result.applied, [answer.key for answer in result.unknown]) == ((), ["pet.barks"])


def test_an_equal_value_of_another_form_reaches_the_object(tars_fleet):
    settings = PetSettings()
    with join(settings):
        tars_fleet.push("app", {"price": "0.10"})
        assert str(settings.price) == "0.10"


def test_an_expiry_wins_over_an_assignment_that_depends_on_it(tars_fleet):
    settings = AppSettings()
    with join(settings) as live:
        tars_fleet.push("app", {"high": 100}, for_s=60)
        settings.low = 50
        tars_fleet.advance(61)
        assert settings.high == 10
        assert "assigned values: " in live.status.problems[0]
        assert tars_fleet.push("app", {"db.port": 1}).applied


def test_an_unpickled_object_does_not_keep_a_value_that_was_rolled_back(tars_fleet):
    with join(AppSettings) as live:
        tars_fleet.push("app", {"low": 5})
        pickled = pickle.dumps(live.current)
        tars_fleet.roll_back("app")
    with join(settings := pickle.loads(pickled)):
        assert settings.low == 1


def test_an_assignment_gives_way_when_the_push_that_it_overrode_expires(tars_fleet):
    settings = AppSettings()
    with join(settings):
        tars_fleet.push("app", {"high": 20}, for_s=600)
        settings.high = 3
        tars_fleet.push("app", {"low": 2})
        assert settings.high == 3
        tars_fleet.advance(601)
        assert settings.high == 10
