"""A pushed value that the class's own code discards is reported as overridden. One that it converts is applied."""

from pathlib import Path

import pytest
from pydantic import AliasChoices, BaseModel, Field, model_validator

from tars_settings import Settings
from tests.support.command_line import Person


class Db(BaseModel):
    host: str = "db"
    port: int = 1


class Base(Settings, service="app"):
    stage: str = "test"
    hosts: list[str] = Field(["a", "b"], validation_alias=AliasChoices("hosts", "servers"))
    db: Db = Db()


class InInit(Base):
    def __init__(self, **values):
        super().__init__(**values)
        self.hosts = ["fixed"]


class InPostInit(Base):
    def model_post_init(self, context):
        self.hosts[:] = ["fixed"]


class InBeforeValidator(Base):
    @model_validator(mode="before")
    @classmethod
    def fix(cls, values):
        return values | {"hosts": ["fixed"]}


class InProduction(Base):
    @model_validator(mode="after")
    def fix(self):
        if self.stage == "production":
            self.hosts, self.db.port = ["fixed"], 1
        return self


@pytest.mark.parametrize("model", [InInit, InPostInit, InBeforeValidator])
@pytest.mark.parametrize("key", ["hosts", "servers"])
def test_a_discarded_value_is_not_reported_as_applied(tars_fleet, model, key):
    settings = model()
    tars_fleet.join(settings)
    assert tars_fleet.push("app", {key: ["c"]}).summary.startswith("0 of 1 worker applied it")
    assert settings.hosts == ["fixed"]
    assert tars_fleet.push("app", {"stage": "beta"}).summary == "1 of 1 worker applied it"


def test_the_report_follows_other_pushes_and_survives_a_restart(tars_fleet):
    live = tars_fleet.join(InProduction)
    tars_fleet.push("app", {"hosts": ["c"], "db": {"host": "new", "port": 2}})
    assert (live.current.hosts, live.status.hidden) == (["c"], ())
    tars_fleet.push("app", {"stage": "production"})
    assert (live.current.db, live.status.hidden) == (Db(host="new", port=1), ("db.port", "hosts"))
    live = tars_fleet.join(InProduction)
    assert live.status.hidden == ("db.port", "hosts")
    tars_fleet.push("app", unset=["stage"])
    assert (live.current.hosts, live.status.hidden) == (["c"], ())


def test_a_required_or_a_preprocessed_setting_does_not_hide_a_discarded_one(tars_fleet):
    class App(InInit):
        workers: int
        ports: list[int] = []

        @model_validator(mode="before")
        @classmethod
        def prepare(cls, values):
            ports = [port.removeprefix(":") for port in values.get("ports", ())]
            capped = {"workers": min(values["workers"], 8)} if "workers" in values else {}
            return values | capped | {"ports": ports}

    tars_fleet.push("app", {"workers": 9, "ports": [":80"], "hosts": ["c"]})
    live = tars_fleet.join(App)
    assert (live.current.workers, live.current.ports, live.status.hidden) == (8, [80], ("hosts",))


@pytest.mark.parametrize(
    "values",
    [
        {"level": "info"},
        {"level": "debug"},
        {"workers": 99},
        {"hosts": ["b", "a"]},
        {"folder": "data"},
        {"limits.A": 1},
    ],
    ids=str,
)
def test_a_normalised_value_is_applied_and_validated_last(tars_fleet, values):
    built = []

    class App(Base):
        level: str = "INFO"
        workers: int = 1
        folder: Path = Path("data")
        limits: dict[str, int] = {}

        @model_validator(mode="after")
        def normalise(self):
            self.level, self.workers = self.level.upper(), min(self.workers, 8)
            self.hosts, self.folder = sorted(self.hosts), self.folder.absolute()
            self.limits = {name.lower(): limit for name, limit in self.limits.items()}
            built.append(self.model_dump())
            return self

    live = tars_fleet.join(App)
    assert not tars_fleet.push("app", values).notes
    assert built[-1] == live.current.model_dump()


def test_the_advice_for_a_discarded_value_names_the_code_and_not_a_local_value(tars_fleet, tmp_path):
    tars_fleet.join(InInit)
    tars_fleet.push("app", {"hosts": ["c"]})
    ann = Person("ann", tmp_path)
    assert "Change that code, or unset the value" in " ".join(ann.type("status").split())
    ann.type("unset", "app", "hosts")
    assert "Change that code" not in " ".join(ann.type("status").split())


@pytest.mark.parametrize("is_instance", [False, True], ids=["class", "instance"])
def test_explain_names_the_application_as_the_source_of_what_replaced_a_pushed_value(tars_fleet, is_instance):
    tars_fleet.join(InInit() if is_instance else InInit)
    tars_fleet.push("app", {"hosts": ["c"], "stage": "beta"})
    hosts, stage = tars_fleet.ask(tars_fleet.workers(), ["hosts", "stage"])["app@test"].settings
    assert (hosts.value, hosts.source) == (["fixed"], "assignment: by the application")
    assert hosts.hides[0].startswith('["c"] from fleet')
    assert stage.source.startswith("fleet")
